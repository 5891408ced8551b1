# Input for berth-sim mig: eight 40 GB A100s, and how often each profile is requested.
gpus:
  - model: A100-SXM4-40GB
    count: 8
    slices: 7 # compute slices
    profiles: # as nvidia-smi mig -lgip and -lgipp print them
      - {name: 1g.5gb, slices: 1, instances: 7, size: 1, starts: [0, 1, 2, 3, 4, 5, 6]}
      - {name: 1g.5gb+me, slices: 1, instances: 1, size: 1, starts: [0, 1, 2, 3, 4, 5, 6]}
      - {name: 1g.10gb, slices: 1, instances: 4, size: 2, starts: [0, 2, 4, 6]}
      - {name: 2g.10gb, slices: 2, instances: 3, size: 2, starts: [0, 2, 4]}
      - {name: 3g.20gb, slices: 3, instances: 2, size: 4, starts: [0, 4]}
      - {name: 4g.20gb, slices: 4, instances: 1, size: 4, starts: [0]}
      - {name: 7g.40gb, slices: 7, instances: 1, size: 8, starts: [0]}
mixes: # how often each profile is requested, in any unit
  same memory for each: {1g.5gb: 8, 1g.10gb: 4, 2g.10gb: 4, 3g.20gb: 2, 4g.20gb: 2, 7g.40gb: 1}
  each as often: {1g.5gb: 1, 1g.10gb: 1, 2g.10gb: 1, 3g.20gb: 1, 4g.20gb: 1, 7g.40gb: 1}
  mostly small: {1g.5gb: 6, 1g.10gb: 5, 2g.10gb: 4, 3g.20gb: 3, 4g.20gb: 2, 7g.40gb: 1}
  mostly large: {1g.5gb: 1, 1g.10gb: 2, 2g.10gb: 3, 3g.20gb: 4, 4g.20gb: 5, 7g.40gb: 6}
  small and large: {1g.5gb: 6, 1g.10gb: 3, 2g.10gb: 1, 3g.20gb: 1, 4g.20gb: 3, 7g.40gb: 6}
