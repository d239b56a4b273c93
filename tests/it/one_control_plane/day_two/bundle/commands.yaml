commands:
  - name: greet
    title: Greet a user
    description: Prints its arguments.
    workload: web
    command: [sh, -c, 'printf "<%s>\n" "$@"; echo "to stderr" >&2; exit "$1"', sh, "{code}", "{user}", "--password={password}", "{loud}"]
    arguments:
      - {name: user, title: User, description: Any text., required: true}
      - {name: password, title: New password, type: secret}
      - {name: code, type: integer, default: 0}
      - {name: loud, type: boolean}
  - name: count
    workload: statefulset/store
    command: [sh, -c, 'echo run >> /data/runs; sleep "$1"', sh, "{seconds}"]
    arguments: [{name: seconds, type: choice, choices: ["20", "60"], required: true}]
    timeout: 25s
  - name: unlock
    workload: web
    command: [sh, -c, 'echo "${#1} characters"', sh, "{key}"]
    arguments: [{name: key, type: secret, required: true}]
  - {name: flood, workload: web, command: [sh, -c, 'i=0; while [ $((i += 1)) -le 99999 ]; do echo "line $i"; done']}
  - {name: absent, workload: web, command: [no-such-program]}
  - {name: report, workload: store, command: [sh, -c, 'echo "the index is whole"; echo token=abc123def'], supportBundle: true}
