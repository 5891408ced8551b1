package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// TestCommandIsFoundAsUser checks that init finds the command with the rights of the user, as a shell does,
// although init itself can read the directories of root. Otherwise the command could be a program of root
// that can't read its own files.
func TestCommandIsFoundAsUser(t *testing.T) {
	tier.Gate(t)
	cmd := userHelper(t, "init", "--", "tool")
	ofRoot, ofAll := filepath.Join(t.TempDir(), "root"), t.TempDir()
	noErrors(t, os.Mkdir(ofRoot, 0o700))
	for _, dir := range []string{ofRoot, ofAll} {
		noErrors(t, os.WriteFile(filepath.Join(dir, "tool"), []byte("#!/bin/sh\necho "+dir+"\ngrep CapEff /proc/self/status\n"), 0o755))
	}
	cmd.Env = append(cmd.Env, "PATH="+ofRoot+":"+ofAll+":/usr/bin:/bin")
	cmd.SysProcAttr.AmbientCaps = []uintptr{unix.CAP_KILL, unix.CAP_DAC_OVERRIDE}
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != ofAll+"\nCapEff:\t"+strings.Repeat("0", 16)+"\n" {
		t.Errorf("%v, %s", err, out)
	}
}
