package volume

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

func TestExitCodesOfTools(t *testing.T) {
	for script, want := range map[string]bool{"exit 1": true, "exit 2": true, "exit 3": false, "kill -9 $$": false} {
		if err := runTool(t.Context(), 2, "sh", "-c", script); (err == nil) != want {
			t.Errorf("%s: %v", script, err)
		}
	}
	for err, want := range map[error]bool{unix.ENOSPC: true, unix.EFBIG: true, errors.New("mkfs: No space left on device"): true, unix.EIO: false} {
		if errors.Is(markNoSpace(err), runtime.ErrNoSpace) != want {
			t.Errorf("%v: want ErrNoSpace %t", err, want)
		}
	}
}
