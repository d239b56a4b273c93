"""One page of notes in PostgreSQL, which it finds through the PG* variables."""

import signal
import sys
import time
from contextlib import suppress
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from os import environ
from queue import Empty, Full, LifoQueue
from urllib.parse import parse_qs

import psycopg2

MAX_BODY = 8192
CONNECT_SECONDS = 8
CONNECTION = {
    # The Service's address needs no name server, which may be on the machine that was just lost.
    "host": environ.get("DATABASE_SERVICE_HOST"),
    "target_session_attrs": "primary",
    # A lost machine closes no connection.
    "connect_timeout": 2,
    "tcp_user_timeout": 5000,
    "keepalives_idle": 2,
    "keepalives_interval": 1,
}
IDLE = LifoQueue(4)
PAGE = """<!doctype html>
<html lang="en" style="color-scheme: {THEME}">
<meta name="viewport" content="width=device-width"><title>{HEADING}</title>
<body style="font: 1.1rem/1.6 system-ui; max-width: 36rem; margin: 3rem auto; padding: 0 1rem">
<h1>{HEADING}</h1>
<form method="post"><input name="note" aria-label="Note" maxlength="500" required autofocus> <button>Add</button></form>
<main>{notes}</main>
<footer><small>Notes {VERSION} on {NODE}, licensed to {CUSTOMER}</small></footer>
"""
SETTINGS = {name: escape(environ[name]) for name in ("HEADING", "THEME", "VERSION", "NODE", "CUSTOMER")}


def connect():
    """It waits for a primary, so that visitors do not notice a planned change of it."""
    deadline = time.monotonic() + CONNECT_SECONDS
    while True:
        try:
            database = psycopg2.connect(**CONNECTION)
        except psycopg2.OperationalError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)
        else:
            database.autocommit = True
            return database


def connection():
    """An idle one is tested first, because the primary may have changed, and a write must not be repeated."""
    with suppress(Empty):
        database = IDLE.get_nowait()
        with suppress(psycopg2.Error):
            database.cursor().execute("SELECT 1")
            return database
        # The others lead to the same machine, and each would take as long to fail.
        while True:
            IDLE.get_nowait().close()
    return connect()


def query(statement, *parameters):
    database = connection()
    with database.cursor() as cursor:
        cursor.execute(statement, parameters)
        rows = cursor.fetchall()
    with suppress(Full):
        IDLE.put_nowait(database)
    return rows


class Handler(BaseHTTPRequestHandler):
    timeout = 30

    def do_GET(self):
        # A pod stays ready without the database, so that visitors get an explanation.
        if self.path == "/healthz":
            return self.answer(200, "")
        try:
            rows = query("SELECT note FROM notes ORDER BY id DESC LIMIT %s", int(environ["PAGE_SIZE"]))
        except psycopg2.Error as error:
            return self.unavailable(error)
        self.answer(200, "".join(f"<p>{escape(note)}</p>" for (note,) in rows) or "<p>No notes yet.</p>")

    def do_POST(self):
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or int(length) > MAX_BODY:
            return self.send_error(413)
        note = parse_qs(self.rfile.read(int(length)).decode(errors="replace")).get("note", [""])[0]
        if not note or "\0" in note:
            return self.send_error(400)
        try:
            query("INSERT INTO notes (note) VALUES (%s) RETURNING id", note)
        except psycopg2.Error as error:
            return self.unavailable(error)
        self.send_response(303)
        self.send_header("Location", "/")
        self.end_headers()

    def unavailable(self, error):
        self.log_error("%s", error)
        self.answer(503, "<p>The database does not answer. Try again in a minute.</p>")

    def answer(self, status, notes):
        self.send_response(status)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.end_headers()
        self.wfile.write(PAGE.format(notes=notes, **SETTINGS).encode())

    def log_request(self, *_):
        """Only errors are logged."""


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
ThreadingHTTPServer(("", 8080), Handler).serve_forever()
