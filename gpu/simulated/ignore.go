package simulated

import "os"

// IgnoreDriverVariable is the environment variable that lets tests and "make demo" run on a host with real GPUs. If
// it's non-empty, berthd and berth admin doctor act as if the host had no GPU driver. It isn't a config key, so that a
// real installation can't end up with simulated GPUs in place of its own.
const IgnoreDriverVariable = "BERTH_TEST_IGNORE_DRIVER"

// IgnoresDriver reports whether this process must leave the host's GPU driver alone.
func IgnoresDriver() bool { return os.Getenv(IgnoreDriverVariable) != "" }
