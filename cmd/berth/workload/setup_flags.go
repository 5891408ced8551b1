package workload

import (
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// setupFlags are the settings that only the setup in berth.yaml has.
type setupFlags struct {
	root, inputs []string
	incremental  bool
}

const rootKey = "root"

func (s *setupFlags) addFlags(f *pflag.FlagSet) {
	f.StringArrayVar(&s.root, rootKey, nil, "commands to run first, as root, e.g. to install system packages")
	f.StringArrayVar(&s.inputs, "inputs", nil, "files, directories or patterns that trigger a rebuild even if the setup doesn't read them")
	f.BoolVar(&s.incremental, "incremental", false,
		"the commands are safe to rerun on their own result, so update the last environment instead of rebuilding it")
}

func (s *setupFlags) rootScript() string { return joinCommands(s.root) }

// addSetupPermissions calls add for each thing that the user must approve before the setup runs: its commands, and any
// GPUs.
func (f *berthFile) addSetupPermissions(add func(kind string, names ...string)) {
	var own requestFlags
	_ = f.apply(f.setup, &own) // checked when the file was read
	script := strings.Join(f.setup.command, "")
	if len(own.setup.root) > 0 {
		script = "# as root\n" + own.setup.rootScript() + "\n# as the image's user\n" + script
	}
	add(setupPermission, script)
	if gpus := own.request.Resources.GPUCount; gpus != nil && *gpus > 0 {
		add("GPUs for the setup", strconv.Itoa(*gpus))
	}
}
