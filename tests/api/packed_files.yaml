# Chart directories, and what is packed of them. The coordinator's unit tests check quorate against these cases, and the API tests check
# Helm 3 and 4. Each script runs after the prelude, in the chart's directory.
#
# packed: the files in the archive, without .helmignore files
# error:  a part of quorate's message, for a directory that Helm refuses too
prelude: |
  files() { for path; do mkdir -p "$(dirname -- "$path")"; : >"$path"; done; }
  chart() { mkdir -p "$1"; printf 'apiVersion: v2\nname: %s\nversion: 1.0.0\n' "${1##*/}" >"$1/Chart.yaml"; }
  ignore() { printf '%s\n' "$@" >.helmignore; }
  chart app
  cd app
cases:
  - name: without rules, only hidden entries directly in templates are left out
    script: files .env .git/config templates/.a.swp templates/.old/a.yaml templates/sub/.a templates/_a.tpl
    packed: [Chart.yaml, .env, .git/config, templates/sub/.a, templates/_a.tpl]
  - name: a name matches at any depth, and takes a directory's content
    script: |
      ignore values-prod.yaml '*.bak' ci
      files values-prod.yaml Values-prod.yaml a/values-prod.yaml a/b/c.bak .bak a.bak.txt ci/a a/ci/b/c b/ci cis
    packed: [Chart.yaml, Values-prod.yaml, a.bak.txt, cis]
  - name: a slash ties a pattern to the chart's directory, and no wildcard crosses one
    script: |
      ignore crds/kustomization.yaml /top '/*.md' 'docs/*.png' '/x?y' ./dotted '*/mid/*'
      files crds/kustomization.yaml crds/a.yaml a/crds/kustomization.yaml top a/top a.md a/a.md docs/a.png docs/b/a.png x/y xzy dotted
      files mid/a a/mid/a a/b/mid/a
    packed: [Chart.yaml, crds/a.yaml, a/crds/kustomization.yaml, a/top, a/a.md, docs/b/a.png, x/y, dotted, mid/a, a/b/mid/a]
  - name: a trailing slash matches only directories
    script: |
      ignore tmp/ /out/ a/b/ /
      files tmp/a a/tmp/a b/tmp out/a a/out/a a/b/c c/a/b/c
    packed: [Chart.yaml, b/tmp, a/out/a, c/a/b/c]
  - name: a pattern for hidden files spares the chart's directory
    script: ignore '.*'; files .a b/.c/d b/e
    packed: [Chart.yaml, b/e]
  - name: classes, single characters and escapes
    script: |
      ignore 'a[0-9x]' 'b[^0-9]' 'c[!0]' 'd[\]\-]' 'e[9-0]' 'f?' 'g\*' '\#h' '\!i' '{j,k}' 'l[*]' 'm]' 'n[α-ω]'
      files a1 ax ay b1 bx 'c!' c0 c1 'd]' d- dx e5 fé f fab 'g*' gx '#h' '!i' j '{j,k}' 'l*' lx 'm]' nβ nb
    packed: [Chart.yaml, ay, b1, c1, dx, e5, f, fab, gx, j, lx, nb]
  - name: a star gives back what the rest needs
    script: ignore '*a*ab'; files aab xaxabab ab aabx
    packed: [Chart.yaml, ab, aabx]
  - name: a byte order mark, CRLF, blanks, comments in any encoding, and no last newline
    script: |
      printf '\357\273\277a\r\n\r\n \t b \r\n#c\r\n  # caf\351 ** [\r\nd # e\r\nf' >.helmignore
      files a b '#c' d 'd # e' f
    packed: [Chart.yaml, "#c", d]
  - name: a negation ignores all that it does not match, and brings nothing back
    script: ignore b.yaml '!*.yaml'; files a.yaml b.yaml c.txt templates/d.yaml e.yaml/f.yaml
    packed: [Chart.yaml, a.yaml, e.yaml/f.yaml]
  - name: a negation as in Git
    script: ignore '*.md' '!README.md'; files README.md
    error: ".helmignore, line 2: the pattern ignores Chart.yaml"
  - name: a negated directory ignores every file
    script: ignore '!*/'
    error: ".helmignore, line 1: the pattern ignores Chart.yaml"
  - name: a double star
    script: ignore '# first' '' 'docs/**'
    error: '.helmignore, line 3: "docs/**" is not a valid pattern'
  - name: an unclosed class
    script: ignore a '[a-z'
    error: .helmignore, line 2
  - name: an empty class
    script: ignore '[]a]'
    error: .helmignore, line 1
  - name: an open range
    script: ignore '[a-]'
    error: .helmignore, line 1
  - name: a trailing backslash
    script: ignore 'a\'
    error: .helmignore, line 1
  - name: subcharts follow their parent's rules, and not their own
    script: |
      chart charts/db; chart charts/off; ignore '*.bak' /top charts/off/
      echo own >charts/db/.helmignore
      files charts/db/a.bak charts/db/top charts/db/own charts/db/templates/.a
    packed: [Chart.yaml, charts/db/Chart.yaml, charts/db/top, charts/db/own, charts/db/templates/.a]
  - name: an underscore or a dot turns a subchart off
    script: |
      chart charts/db; chart charts/_old; chart charts/db/charts/.older
      files charts/.gitkeep charts/_a.prov charts/db/_a a/charts/_a
    packed: [Chart.yaml, charts/db/Chart.yaml, charts/_a.prov, charts/db/_a, a/charts/_a]
  - name: links are followed, and judged by their own names
    script: |
      files ../shared/a ../shared/a.bak; chart ../db; mkdir charts
      printf '%s\n' '*.bak' skipped/ >../rules; ln -s ../rules .helmignore
      ln -s ../shared one; ln -s one two; ln -s ../shared skipped; ln -s ../shared/a.bak file; ln -s ../../db charts/db
    packed: [Chart.yaml, one/a, two/a, file, charts/db/Chart.yaml]
  - name: an ignored pipe or loop is not read
    script: ignore pipe loop; mkfifo pipe; ln -s . loop
    packed: [Chart.yaml]
  - name: a broken link
    script: ln -s nowhere broken
    error: "app/broken: No such file"
  - name: a broken link in the place of the rules
    script: ln -s nowhere .helmignore
    error: "app/.helmignore: No such file"
  - name: a loop
    script: mkdir a; ln -s .. a/up
    error: "app/a/up: it leads to a directory that holds it"
  - name: a pipe
    script: mkfifo pipe
    error: "app/pipe: it is not a regular file"
