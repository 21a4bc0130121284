name: Bug report
description: stint decides wrongly, fails, or differs from its manual.
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately, as SECURITY.md describes. Remove passwords and customers' keys from what you paste.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `stint version`.
    validations: {required: true}
  - type: dropdown
    id: setup
    attributes:
      label: Setup
      options: [single server, cluster, shards, sidecar, embedded]
    validations: {required: true}
  - type: textarea
    id: steps
    attributes:
      label: What happened
      description: The options, policies and commands that show it, what you expected, and what you got.
    validations: {required: true}
  - type: textarea
    id: output
    attributes:
      label: Status and log
      description: The output of `stint status`, of `stint why KEY` for a wrong decision, and the log around that time.
      render: text
