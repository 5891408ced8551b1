package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// liveTests are the tests of runtime/volume/live that depend on the kernel and are cheap enough for an emulator.
var liveTests = []string{"TestBackupsUnderHarshWriter", "TestBlindTrackerIsNoticed", "TestMarksApplyOnlyToLastFinishedBackup", "TestDeletedFilesLeaveBackup"}

// runAsBerthd is a script that runs a command with the restrictions of berthd's unit. Only namespaces stay allowed, for need.Root.
const runAsBerthd = `
{
	printf '[Service]\nType=oneshot\nStandardOutput=truncate:/run/like-berthd.log\nExecStart=%%s\n' %s
	systemctl cat berthd.service | grep -E '^(NoNewPrivileges|Lock|Restrict[^N]|SystemCall|Capability|Limit|UMask)'
} > /run/systemd/system/like-berthd.service
systemctl daemon-reload
trap 'cat /run/like-berthd.log' EXIT
systemctl start like-berthd`

func copyRunningDisks(ctx context.Context, h *hostTest) error {
	program := filepath.Join(h.dir, "live.test")
	build := exec.CommandContext(ctx, "go", "test", "-c", "-ldflags=-s", "-o", program, "./runtime/volume/live")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the tests: %w: %s", err, out)
	}
	if err := h.upload(ctx, program, "/root/live.test"); err != nil {
		return err
	}
	for _, test := range liveTests {
		out, err := h.sh(ctx, "chmod +x /root/live.test"+runAsBerthd, quote("/root/live.test -test.v -test.run "+test))
		if err != nil {
			return err
		}
		if !strings.Contains(out, "--- PASS: "+test) || strings.Contains(out, "--- SKIP") {
			return fmt.Errorf("%s hasn't run:\n%s", test, out)
		}
	}
	return nil
}
