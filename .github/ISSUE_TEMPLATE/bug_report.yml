name: Bug report
description: Report something that doesn't work as documented
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Issues are public. To report a vulnerability, follow the policy on this repository's **Security** tab instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Include the commands you ran, their output, and what you expected instead.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: Paste the output of `berth version`.
      render: text
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of berth admin doctor
      description: >-
        Run `sudo berth admin doctor` on the affected node. It works even if berthd is down. The output has no keys or
        tokens, but it can include node names, usernames, paths and IP addresses. If you don't have access to a node,
        tell us your OS instead.
      render: text
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: >-
        If relevant, add the output of `berth status` and `sudo journalctl -u berthd --since "1 hour ago"`. Remove
        anything you don't want to publish.
      render: text
  - type: textarea
    id: gpu-test
    attributes:
      label: GPU test
      description: >-
        If the problem involves a GPU and you have a source checkout, run `sudo make gpu-test` and drag
        `build/gpu-test.txt` here.
