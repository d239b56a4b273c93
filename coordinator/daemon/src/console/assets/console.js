// Loads pages and keeps them up to date. The coordinator renders everything, and this script only fetches it and sends forms.
//
// A browser sends a cookie to every port of its host, where applications listen too. So the session is in this origin's storage, and only
// `ask` sends it: a navigation gets an empty page, which `load` fills, and `send` posts every form.
//
// An element with data-source shows the <main> of that address. With data-every, it is fetched again after so many seconds, and at once
// when its data-state changes. <main> itself is fetched from the page's address.
"use strict";

// A live part that has not been refreshed for this long is hidden, because old health must not pass for current health.
const STALE_MS = 8000;
const LIVE = '[data-every="2"]';
const NO_ANSWER = "The coordinator did not answer. Try again.";
// What the coordinator has not answered is fetched again after this time.
const RETRY_MS = 2000;
const SIGN_IN_ATTEMPTS = 5;
const parts = new WeakMap();
// When the coordinator last answered, and when this tab last became visible.
let heard = Date.now();
let shown = heard;

const SESSION = "x-quorate-session";
const NO_SESSION = "none";
const session = () => localStorage.getItem(SESSION) ?? NO_SESSION;
const root = document.documentElement;
// What this document shows: the session that fetched it, and an ID that its entries in the history carry.
const view = { session: null, id: null };
const sending = new WeakSet();

// The answer has a `redirect`, a `file` or a `page`. With `whole`, the page has its header too. Only XMLHttpRequest reports an upload's progress.
async function ask(address, { body, csrf, whole, timeout = 0, progress } = {}) {
  const request = Object.assign(new XMLHttpRequest(), { responseType: "blob", timeout });
  request.open(body ? "POST" : "GET", address);
  request.setRequestHeader(SESSION, session());
  if (whole) request.setRequestHeader("x-quorate-whole", "true");
  if (csrf) request.setRequestHeader("x-csrf", csrf);
  if (progress) request.upload.onprogress = progress;
  await new Promise((onload, onerror) => Object.assign(request, { onload, onerror, ontimeout: onerror, onabort: onerror }).send(body));
  const header = (name) => request.getResponseHeader(name);
  if (header(SESSION) === NO_SESSION) localStorage.removeItem(SESSION);
  else if (header(SESSION)) localStorage.setItem(SESSION, header(SESSION));
  const answer = { status: request.status, header };
  if (request.status === 204) return { ...answer, redirect: header("location") };
  const name = header("content-disposition")?.split('"')[1];
  if (name) return { ...answer, file: new File([request.response], name, { type: request.response.type }) };
  const text = await request.response.text();
  const page = new DOMParser().parseFromString(request.response.type.startsWith("text/html") ? text : "", "text/html");
  // A proxy's error, or a refusal of the request's syntax.
  const foreign = page.querySelector("main") ? undefined : `${request.status} ${page.body.textContent || text}`;
  return { ...answer, page, foreign };
}

const note = (textContent) => Object.assign(document.createElement("p"), { className: "note bad", textContent });
const remember = (state, address) => history.replaceState({ ...history.state, ...state }, "", address);

function show({ page, foreign }) {
  if (foreign) {
    const main = Object.assign(document.createElement("main"), { id: "main" });
    main.append(note(foreign));
    document.querySelector("main").replaceWith(main);
  } else [document.title, document.body] = [page.title, page.body];
  Object.assign(view, { session: session(), id: Math.random() });
  remember({ view: view.id });
  root.classList.remove("unanswered");
  delete root.dataset.loading;
  heard = Date.now();
  document.querySelector("[autofocus]")?.focus();
  if (history.state.top === undefined) document.getElementById(location.hash.slice(1))?.scrollIntoView();
  else scrollTo(0, history.state.top);
  tick();
}

async function load() {
  try {
    let answer;
    while ((answer = await ask(location.href, { whole: true })).redirect) history.replaceState(null, "", answer.redirect + location.hash);
    show(answer);
  } catch {
    root.classList.add("unanswered");
    delete root.dataset.loading;
    setTimeout(load, RETRY_MS);
  }
}

// The browser cannot restore the position in a page that is still empty.
let scrolled;
addEventListener("scroll", () => {
  clearTimeout(scrolled);
  scrolled = setTimeout(() => view.id && remember({ top: scrollY }), 100);
});

// An entry without a state is a fragment of this view.
addEventListener("popstate", ({ state }) => {
  if (!state?.view) remember({ view: view.id });
  else if (state.view !== view.id) location.reload();
});

// The browser may have kept a page of a session that has ended since.
addEventListener("pageshow", ({ persisted }) => persisted && view.session !== session() && location.reload());

// Changes only what differs, so that focus, selection, scroll positions and opened details stay.
function morph(old, next) {
  const wanted = [...next.childNodes];
  wanted.forEach((node, at) => {
    while (node.id && old.querySelector(`:scope > #${node.id}`) && old.childNodes[at].id !== node.id) old.childNodes[at].remove();
    const present = old.childNodes[at];
    if (!present || (present.id && present.id !== node.id)) return old.insertBefore(node, present ?? null);
    if (present.nodeName !== node.nodeName || present.id !== node.id) return present.replaceWith(node);
    if (node.nodeType !== Node.ELEMENT_NODE) return present.data !== node.data && (present.data = node.data);
    if (node.matches("[role=search]")) return;
    if (present.dataset.state !== node.dataset.state && parts.has(present)) parts.get(present).due = 0;
    for (const { name } of [...present.attributes]) if (!node.hasAttribute(name) && name !== "open") present.removeAttribute(name);
    for (const { name, value } of node.attributes) if (present.getAttribute(name) !== value) present.setAttribute(name, value);
    if (!node.dataset.source) morph(present, node);
  });
  while (old.childNodes.length > wanted.length) old.lastChild.remove();
}

async function refresh(element, part) {
  const source = () => element.dataset.source ?? location.href;
  const [asked, live] = [source(), element.matches(LIVE)];
  Object.assign(part, { busy: true, due: Infinity });
  try {
    const { status, page } = await ask(asked, { timeout: live ? STALE_MS : 120000 });
    if (!element.isConnected) return;
    if ([204, 401].includes(status)) return location.reload();
    const main = page.querySelector("main");
    if (asked === source()) morph(element, main);
    if (live) heard = Date.now();
  } catch {
    part.due = Date.now() + RETRY_MS;
    if (live) heard = 0;
    else element.replaceChildren(Object.assign(document.createElement("p"), { className: "pad", textContent: "The coordinator did not answer." }));
  } finally {
    part.busy = false;
    part.due = Math.min(part.due, Date.now() + (element.dataset.every ?? Infinity) * 1000);
  }
}

function tick() {
  if (document.hidden) return;
  for (const element of document.querySelectorAll("[data-source], [data-every]")) {
    if (!parts.has(element)) parts.set(element, { due: element.dataset.source ? 0 : Date.now() + 2000 });
    const part = parts.get(element);
    if (!part.busy && part.due <= Date.now()) refresh(element, part);
  }
  const offline = !!document.querySelector(LIVE) && Date.now() - heard > STALE_MS;
  if (offline && !document.body.matches(".stale"))
    document.getElementById("advice").replaceChildren(...[...document.querySelectorAll("main [data-offline]")].map((advice) => advice.cloneNode(true)));
  // After a time in the background, the first answer is still on its way.
  document.body.classList.toggle("stale", offline);
  document.body.classList.toggle("offline", offline && (heard === 0 || Date.now() - shown > STALE_MS));
}

document.addEventListener("visibilitychange", () => {
  shown = Date.now();
  tick();
});
setInterval(tick, 250);

document.addEventListener("input", ({ target: { form } }) => {
  // The plan that is shown no longer matches the options.
  if (form?.id === "options") document.getElementById("plan")?.remove();
  if (!form?.matches("[role=search]")) return;
  remember({}, `?${new URLSearchParams(new FormData(form))}`);
  parts.get(document.querySelector("main")).due = 0;
});

// Shows the notes of a failed post in its form.
function complain(form, page) {
  const notes = [...(page?.querySelectorAll("main .note") ?? [])];
  if (!notes.length) notes.push(note(NO_ANSWER));
  for (const note of notes) (document.getElementById(note.dataset.field)?.parentNode ?? form.querySelector("[role=alert]")).append(note);
  for (const folded of form.querySelectorAll("details:has(.note.bad)")) folded.open = true;
  const first = form.querySelector(".note.bad");
  first.scrollIntoView({ block: "center" });
  document.getElementById(first.dataset.field)?.focus();
}

function save(file) {
  const href = URL.createObjectURL(file);
  Object.assign(document.createElement("a"), { href, download: file.name }).click();
  // The browser may first ask where to save it.
  setTimeout(() => URL.revokeObjectURL(href), 600000);
}

function showProgress(sent, { loaded, total }) {
  sent.hidden = false;
  Object.assign(sent.firstChild, { max: total, value: loaded });
  sent.lastChild.value = loaded < total ? `${Math.floor(loaded / 2 ** 20)} of ${Math.ceil(total / 2 ** 20)} MiB` : "Checking the file…";
}

// Posts a form, and follows the redirect, saves the file or shows the page. A form with data-in-place shows only the page's notes, so that a
// failure keeps what was typed. The browser streams an upload from its disk.
async function send(form, button) {
  const [inPlace, upload, sent] = [form.matches("[data-in-place]"), form.upload?.files[0], form.querySelector("#sent")];
  const address = button?.getAttribute("formaction") ?? form.getAttribute("action") ?? location.href;
  const request = upload
    ? { body: upload, csrf: form.csrf.value, progress: (event) => showProgress(sent, event) }
    : { body: new URLSearchParams(new FormData(form, button)), whole: !inPlace, timeout: inPlace ? 120000 : 0 };
  const busy = (is) => {
    sending[is ? "add" : "delete"](button ?? form);
    if (button) button.disabled = is;
    if (!is) delete root.dataset.loading;
    else if (!inPlace) root.dataset.loading = "form";
  };
  for (const old of form.querySelectorAll("[data-field], [role=alert] > *")) old.remove();
  document.getElementById("unsent")?.remove();
  busy(true);
  const answer = await ask(address, request).catch(() => ({}));
  if (answer.redirect) {
    addEventListener("pageshow", () => busy(false), { once: true });
    return location.assign(answer.redirect);
  }
  busy(false);
  if (sent) sent.hidden = true;
  if (answer.file) {
    save(answer.file);
    form.dispatchEvent(new CustomEvent("saved", { bubbles: true, detail: { button, header: answer.header } }));
  } else if (inPlace) complain(form, answer.page);
  else if (answer.page) {
    history.pushState({ top: 0 }, "");
    show(answer);
  } else {
    // Outside <main>, where a refresh would remove it.
    document.querySelector("main").before(Object.assign(note(NO_ANSWER), { id: "unsent", role: "alert" }));
    scrollTo(0, 0);
  }
}

document.addEventListener("submit", (event) => {
  const { target, submitter } = event;
  if (target.getAttribute("method") !== "post") return;
  event.preventDefault();
  if (!sending.has(submitter ?? target)) send(target, submitter);
});

// Only once the key of the backups is saved may the form turn them on with its public key.
document.addEventListener("saved", ({ target, detail: { button, header } }) => {
  if (!button?.matches("[data-key]")) return;
  button.disabled = true;
  target.recipient.value = header("x-recipient");
  Object.assign(document.getElementById("downloaded"), { hidden: false, disabled: false });
});

// The wrong file may have gigabytes, and no licence or key is longer than this.
document.addEventListener("change", async ({ target }) => {
  if (target.dataset.into && target.files[0]) target.form[target.dataset.into].value = await target.files[0].slice(0, 65536).text();
});

// Certificates may be binary, and none is larger than this.
document.addEventListener("change", async ({ target }) => {
  if (!target.dataset.encode) return;
  const line = async (file) => `${btoa(Array.from(new Uint8Array(await file.slice(0, 131072).arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""))} ${file.name}`;
  target.form[target.dataset.encode].value = (await Promise.all([...target.files].map(line))).join("\n");
  document.getElementById(target.dataset.checks).checked = true;
});

// An <input> would drop the line breaks of a key or a certificate.
document.addEventListener("paste", ({ target, clipboardData }) => {
  const value = clipboardData.getData("text");
  if (!target.matches?.(".setting input:not([type=checkbox])") || !value.trim().includes("\n")) return;
  target.replaceWith(Object.assign(document.createElement("textarea"), { id: target.id, name: target.name, rows: 6, value }));
});

document.addEventListener("click", async ({ target }) => {
  const source = document.getElementById(target.dataset?.copy);
  if (!source) return;
  getSelection().selectAllChildren(source);
  await navigator.clipboard.writeText(source.textContent);
  target.textContent = "Copied";
});

document.addEventListener("keydown", (event) => {
  const search = document.querySelector("[type=search]");
  if (event.key !== "/" || !search || event.target === search) return;
  event.preventDefault();
  search.focus();
});

// Repeats a post that got no answer. A link works once, so if only the answer was lost, the next one tells the user to print a new link.
async function redeem(body) {
  for (let attempt = 1; ; attempt++) {
    const answer = await ask("/sign-in", { body, timeout: 20000 }).catch(() => undefined);
    if (answer) return answer;
    if (attempt === SIGN_IN_ATTEMPTS) return { foreign: "The coordinator did not answer. Open the link again." };
    await new Promise((resume) => setTimeout(resume, 2000));
  }
}

// The link's token is in the fragment, which is removed from the history before it is used.
async function signIn() {
  if (["", "#main"].includes(location.hash)) return;
  const body = new URLSearchParams({ token: location.hash.slice(1) });
  history.replaceState(null, "", "/sign-in");
  root.dataset.loading = "page";
  const answer = await redeem(body);
  if (answer.redirect) location.replace(answer.redirect);
  else show(answer);
}

if (location.pathname === "/sign-in") {
  addEventListener("hashchange", signIn);
  signIn();
} else load();
