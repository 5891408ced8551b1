package tier

import (
	"runtime/debug"
	"slices"
)

// IsRaceBuild reports whether this test was built with the race detector.
func IsRaceBuild() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
