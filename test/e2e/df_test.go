package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// numbersFrom runs a command such as du, and returns the numbers in the last line that it prints.
func numbersFrom(t *testing.T, command ...string) (numbers []int64) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).Output()
	if err != nil {
		t.Fatalf("%s: %v", command[0], err)
	}

	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	for field := range strings.FieldsSeq(lines[len(lines)-1]) {
		if n, err := strconv.ParseInt(field, 10, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// bytesOf adds up a disk's rows for a user and kind. "*" matches anything.
func bytesOf(disk model.DiskUsage, user string, kind model.DiskKind) (bytes int64) {
	for _, row := range disk.Rows {
		if (user == "*" || row.User == user) && (kind == "*" || row.Kind == kind) {
			bytes += row.Bytes
		}
	}
	return bytes
}

// TestDiskUsage compares berth df with du and df, before and after one task of a sweep is deleted.
func TestDiskUsage(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	anna := d.newPerson("anna")
	anna.write("lab/berth.yaml", cloned)

	const write = "head -c 8388608 /dev/urandom >$BERTH_RESULTS/model; echo done"
	equal(t, "exit code of anna's sweep", anna.berth("lab", "run", "-d", "tune", "--trust", "--array", "0-1", "--", write).Code, 0)
	d.Run("wait", "anna/tune")
	d.submitJob("kept", write)
	d.submitJob("gone", write)
	d.Run("rm", "gone")

	measure := func() model.DiskUsage { return testdaemon.RunJSON[[]model.DiskUsage](d.Daemon, "df")[0] }
	du := func(dirs ...string) int64 {
		for i := range dirs {
			dirs[i] = filepath.Join(d.Data(), dirs[i])
		}
		return numbersFrom(t, append([]string{"du", "-scxB1"}, dirs...)...)[0]
	}

	// The nodes trim and unmount volumes in the background, and du also counts the directories themselves.
	var disk model.DiskUsage
	d.Eventually("berth df agrees with du", func(context.Context) error {
		disk = measure()
		volumes := bytesOf(disk, "*", model.DiskJobs) + bytesOf(disk, "*", model.DiskSweeps) + bytesOf(disk, "*", model.DiskDetached)
		images := du("volumes/images")
		if volumes > 4*32*mib || images < volumes-mib || images > volumes+mib {
			return fmt.Errorf("volumes take %d bytes, and du counts %d", volumes, images)
		}
		return nil
	})
	t.Log(d.Run("df"), d.Run("volume", "ls", "-A"))

	equal(t, "sum of the rows", bytesOf(disk, "*", "*"), disk.Used)
	equal(t, "size", disk.Used+disk.Free+disk.Reserved, numbersFrom(t, "df", "-B1", "--output=size", d.Data())[0])
	for row, least := range map[model.DiskRow]int64{
		{User: "anna", Kind: model.DiskSweeps}:   16 * mib,
		{User: "anna", Kind: model.DiskLogs}:     1,
		{User: "anna", Kind: model.DiskUploads}:  1,
		{User: "root", Kind: model.DiskJobs}:     8 * mib,
		{User: "root", Kind: model.DiskDetached}: 8 * mib,
		{Kind: model.DiskImages}:                 1,
		{Kind: model.DiskState}:                  1,
	} {
		if got := bytesOf(disk, row.User, row.Kind); got < least {
			t.Errorf("%s of %q take %d bytes, want at least %d", row.Kind, row.User, got, least)
		}
	}

	// A member sees only her own rows, and they still add up.
	var seen []model.DiskUsage
	if err := json.Unmarshal([]byte(anna.berth("", "df", "-o", "json").Stdout), &seen); err != nil {
		t.Fatal(err)
	}
	equal(t, "what anna sees", bytesOf(seen[0], "anna", "*")+bytesOf(seen[0], "", model.DiskOther), seen[0].Used)
	equal(t, "sum of anna's rows", bytesOf(seen[0], "*", "*"), seen[0].Used)

	// Deleting a task frees what the preview says, and a dependent gets the other task's results.
	preview := testdaemon.RunJSON[model.DeletionPreview](d.Daemon, "rm", "anna/tune_0", "--dry-run")
	before := du("volumes/images")
	equal(t, "exit code of rm", anna.berth("lab", "rm", "tune_0", "--yes", "--wait").Code, 0)
	d.Eventually("the task's space is free", func(context.Context) error {
		freed := before - du("volumes/images")
		if freed < 8*mib || freed < (preview.NowMiB-2)*mib || freed > (preview.NowMiB+2)*mib {
			return fmt.Errorf("%d bytes were freed, and the preview said %d MiB", freed, preview.NowMiB)
		}
		return nil
	})

	r := anna.berth("lab", "run", "best", "--trust", "--after", "tune", "--", "cd $BERTH_INPUTS/tune; echo *; cut -d, -f1 jobs.csv")
	equal(t, "inputs of the dependent", r.Stdout, "1 jobs.csv\nfolder\n1\n")
}
