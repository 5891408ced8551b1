package outputs

import (
	"context"
	"os"
	"testing"
)

func TestHasNoFiles(t *testing.T) {
	for file, want := range map[string]bool{
		"data/p/__pycache__/train.pyc":    true,
		helperDir + "/activate/srun.sh":   true,
		"data/p/model.pt":                 false,
		"data/p/train.py":                 false,
		"data/p/.notes":                   false,
		"data/elsewhere/.cache/data":      false,
		"results/metrics.json":            false,
		"previous/2026-01-01/output/last": false,
		rootLayer + "/tmp/table.csv":      false,
		rootLayer + "/root/.local/state":  false,
	} {
		v := newVolume(t)
		v.write("data/p/train.py")
		v.begin("")
		v.writeSparse(rootLayer+"/etc/resolv.conf", 0) // a mount point
		expect(t, "only the upload", HasNoFiles(t.Context(), v.dir), true)

		v.write(file)
		expect(t, file, HasNoFiles(t.Context(), v.dir), want)
	}
}

func TestUnfinishedSearchMayHaveFiles(t *testing.T) {
	v := newVolume(t)
	v.begin("")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	expect(t, "an interrupted search", HasNoFiles(ctx, v.dir), false)

	v.must(os.WriteFile(v.path(recordFile), []byte("damaged"), 0o600))
	expect(t, "a damaged record", HasNoFiles(t.Context(), v.dir), false)
}
