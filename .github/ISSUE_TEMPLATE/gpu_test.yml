name: GPU test report
description: Send the result of make gpu-test, whether it passed or not
title: "GPU test: "
body:
  - type: markdown
    attributes:
      value: >-
        Run `sudo make gpu-test` in a source checkout (see `docs/operators/gpu-test.md`). Passing reports help too: they
        show which cards and drivers work.
  - type: textarea
    id: report
    attributes:
      label: Report
      description: >-
        Drag `build/gpu-test.txt` here. Issues are public. The file has no keys or serial numbers, but it includes GPU
        UUIDs, your hostname, paths and the names of programs that use the GPUs.
    validations:
      required: true
  - type: textarea
    id: notes
    attributes:
      label: Anything unusual about this machine?
      description: For example, a cloud VM, a laptop, WSL, or a desktop that runs on the GPU.
