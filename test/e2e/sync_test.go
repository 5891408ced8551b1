package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"
)

func TestSyncOnAFullVolume(t *testing.T) {
	tier.Gate(t)
	anna := newSetupUser(t)
	anna.write("lab/berth.yaml", cloned)
	anna.write("lab/a", "1")
	anna.write("lab/b/old", "1")
	equal(t, "the exit code of berth up", anna.berth("lab", "up", "--trust").Code, 0)
	inside := func(line string) string { return anna.must("exec", "lab", "--", "sh", "-c", line).Stdout }
	inside("head -c 1000000 /dev/zero >../spare; cat /dev/zero >../filler; rm ../spare; sync")

	anna.write("lab/a", "2")
	anna.write("lab/new/c", "2")
	anna.write("lab/z", strings.Repeat("z", 16<<20))
	if err := os.RemoveAll(filepath.Join(anna.home, "lab/b")); err != nil {
		t.Fatal(err)
	}
	wantText(t, anna.berth("lab", "sync").Stderr, "nothing was changed", "no space left")
	equal(t, "the files after the failure", inside("echo $(ls -A) $(cat a b/old)"), "a b berth.yaml 11\n")

	inside("rm ../filler")
	wantText(t, anna.berth("lab", "sync").Stderr, "Synced 3 files", "Deleted 1 file")
	equal(t, "the files after the sync", inside("echo $(ls -A) $(cat a new/c)"), "a berth.yaml new z 22\n")

	// Deleting files needs no space.
	inside("cat /dev/zero >../filler; sync; cat /dev/zero >>../filler; true")
	if err := os.Remove(filepath.Join(anna.home, "lab/a")); err != nil {
		t.Fatal(err)
	}
	wantText(t, anna.berth("lab", "sync").Stderr, "Deleted 1 file")
	wantText(t, anna.berth("lab", "sync").Stderr, "No local changes")
}

func TestRecreateReplacesWhatTheSetupWrote(t *testing.T) {
	tier.Gate(t)
	anna := newSetupUser(t)
	anna.write("lab/berth.yaml", cloned+"setup: echo built >>conf; echo built >>edited; [ -e lock ] || echo locked >lock\n")
	anna.write("lab/conf", "1\n")
	anna.write("lab/edited", "1\n")
	equal(t, "the exit code of berth up", anna.berth("lab", "up", "--trust").Code, 0)
	inside := func(line string) string { return anna.must("exec", "lab", "--", "sh", "-c", line).Stdout }
	inside("echo mine >>edited")

	anna.write("lab/conf", "2\n")
	anna.write("lab/edited", "2\n")
	anna.write("lab/lock", "locked\n")
	const onlyRealConflict = "skipped 1 file changed both locally and in lab: edited\n"
	wantText(t, anna.berth("lab", "up", "--recreate", "--trust").Stderr, onlyRealConflict)
	equal(t, "the files", inside("echo $(cat conf edited lock)"), "2 built 1 built mine locked\n")
	wantText(t, anna.berth("lab", "sync").Stderr, onlyRealConflict)
}
