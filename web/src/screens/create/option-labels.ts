// The labels of the inputs under "Advanced options". A flag's name makes a poor label, so each one is written by hand.

/** Flags that have their own input elsewhere in the form, for both instances and jobs. */
export const dedicatedFlags = "image gpus gpu-fraction gpu-type cpus memory storage env secret share".split(" ");

/** The label of every other flag. The form shows the inputs in this order. */
export const optionLabels: Record<string, string> = {
  on: "Nodes to run on",
  "gpu-memory": "Minimum GPU memory (GiB)",
  priority: "Queue priority",
  preemptible: "Allow preemption",
  "max-duration": "Time limit",
  "idle-timeout": "Stop when idle for",
  "stop-grace": "Shutdown grace period",
  "stop-signal": "Stop signal",
  results: "Results directory",
  "access results": "Results access",
  "storage-policy": "Storage policy",
  cache: "Download cache",
  api: "API access",
  "access web": "Web app access",
  serve: "Service port",
  "health-path": "Health path",
  "shm-size": "Shared memory (GiB)",
  "pids-limit": "Process limit",
  "open-files": "Open file limit",
  ports: "Ports",
  models: "Model names",
  entrypoint: "Entrypoint",
};

/** The label of each value that a dropdown offers. */
export const valueLabels: Record<string, string> = {
  true: "Yes",
  false: "No",
  none: "None",
  services: "Call services",
  jobs: "Call services and submit jobs",
  owner: "You and workspace admins",
  members: "All workspace members",
  public: "Public (no sign-in)",
};

/** The labels of the built-in templates' variables. Any other variable has the name that its author gave it. */
export const variableLabels = new Map([
  ["notebook_port", "Jupyter port"],
  ["token", "Access token"],
  ["public_key", "SSH public key"],
  ["ssh_port", "SSH port"],
]);
