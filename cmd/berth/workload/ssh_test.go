package workload

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestFlagsForSSH(t *testing.T) {
	for typed, want := range map[string]string{
		"":                      "",
		"-A -L 1:a:2 -L 3:b:4":  "-A -L 1:a:2 -L 3:b:4",
		"--forward-agent=false": "",
	} {
		flags := pflag.NewFlagSet("berth ssh", pflag.ContinueOnError)
		sshArgs := addSSHFlags(flags)
		if err := flags.Parse(strings.Fields(typed)); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(sshArgs(), " "); got != want {
			t.Errorf("berth ssh %s passes %q to ssh, want %q", typed, got, want)
		}
	}
}
