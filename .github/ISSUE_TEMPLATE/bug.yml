name: Bug report
description: pgregent did something wrong, or said something that was not true.
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. SECURITY.md says how to do that privately.
  - type: textarea
    id: happened
    attributes:
      label: What happened, and what did you expect?
      description: Give the commands that you ran with their output, and the time with its zone.
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: The file of pgregentctl report
      description: >-
        Run `pgregentctl report -o report.tar` on a node, and attach that file, compressed with gzip. It masks passwords and the values of rows, but
        holds addresses and names, so read it first. If the agent does not run, give its configuration file with `-c`.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: Of pgregent (`pgregent --version`), PostgreSQL, the DCS and the operating system.
    validations:
      required: true
