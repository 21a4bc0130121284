name: Feature request
description: There is a limit that you cannot express, or a task that stint makes hard.
body:
  - type: textarea
    id: problem
    attributes:
      label: What you want to do
      description: Describe the task, and how you do it today.
    validations: {required: true}
  - type: textarea
    id: proposal
    attributes:
      label: What would help
      description: If you have a command, option or rule in mind, show an example.
