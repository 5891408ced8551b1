//go:build unix

package disktally

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyChangesAreMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tally Tally
		dir := t.TempDir()
		add := func(name string) error { return os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600) }
		want := func(when string, err error, bytes int64) {
			t.Helper()
			if got := tally.Bytes(); err != nil || got != bytes {
				t.Errorf("%s: %d bytes, want %d (%v)", when, got, bytes, err)
			}
		}
		done := tally.Changing(dir)
		want("during a change", add("a"), 1)
		want("later in the change", add("b"), 2)
		err := add("c")
		done()
		want("after the change", err, 3)
		want("after an unannounced deletion", os.RemoveAll(dir), 3)
		time.Sleep(recheckInterval)
		want("after the recheck", nil, 0)
	})
}
