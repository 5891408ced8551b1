package simulated

import "os"

// IgnoreDriverVariable is the environment variable with which tests and "make demo" run next to real GPUs. If it isn't
// empty, berthd and berth admin doctor act as if the host had no GPU driver. It isn't a config key, so that an
// installation can't end up with simulated GPUs in place of its real ones.
const IgnoreDriverVariable = "BERTH_TEST_IGNORE_DRIVER"

// IgnoresDriver reports whether this process must leave the host's GPU driver alone.
func IgnoresDriver() bool { return os.Getenv(IgnoreDriverVariable) != "" }
