package releases

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent/doctor"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// bin is the folder with the newest programs.
var bin string

func TestMain(m *testing.M) {
	tier.Gate(m)
	need.Containers(m)
	os.Exit(hosts.RunTests(m, &bin))
}

// trial is a host that gets the data or the programs of a former release.
type trial struct {
	*testing.T
	release Release
	host    *hosts.Host
	client  Client // the newest
}

// forEachRelease runs a test for each kept release, on a new host.
func forEachRelease(t *testing.T, test func(*trial)) {
	t.Parallel()
	all, err := All()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		t.Run(r.Version, func(t *testing.T) {
			rack := newRack(t, bin, 1)
			test(&trial{T: t, release: r, host: rack.Hosts[0], client: Client{Bin: bin, Host: rack.Hosts[0]}})
		})
	}
}

func (tr *trial) must(err error) {
	tr.Helper()
	if err != nil {
		tr.Fatal(err)
	}
}

func (tr *trial) run(c Client, line string, more ...string) string {
	tr.Helper()
	out, err := c.Run(tr.Context(), "", line, more...)
	tr.must(err)
	return out
}

// waitForOutput repeats a command until its output contains a text.
func (tr *trial) waitForOutput(c Client, want, line string, more ...string) {
	tr.Helper()
	tr.must(hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		out, err := c.Run(ctx, "", line, more...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("berth %s prints %q, want %q", line, out, want)
		}
		return err
	}))
}

// recordedAnswers returns what the release has said about its data.
func (tr *trial) recordedAnswers() []Answer {
	tr.Helper()
	answers, err := tr.release.Answers()
	tr.must(err)

	// The upgrade lifts the default retention, which updates the finished jobs. checkJobsAreKept covers that.
	for _, answer := range answers {
		if !strings.HasPrefix(answer.Command, "ps -a ") {
			continue
		}
		for _, value := range answer.Values {
			job := value.(map[string]any)
			if job["expires_at"] != nil {
				delete(job, "expires_at")
				delete(job, "updated_at")
			}
		}
	}
	return answers
}

// checkJobsAreKept checks that the data's finished jobs are there, and aren't scheduled for deletion.
func (tr *trial) checkJobsAreKept() {
	tr.Helper()
	for _, w := range Workspaces {
		tr.waitForOutput(tr.client, "until deleted for jobs that made files", "workspace get -w "+w)
		tr.waitForOutput(tr.client, "until you delete the job\n", "get train -w "+w)
	}
}

// unpack copies files of the release's data directory to the host; no names: all files.
func (tr *trial) unpack(names ...string) {
	tr.Helper()
	args := append([]string{"-C", tr.host.Data(), "--numeric-owner", "-xzf", filepath.Join(tr.release.Dir, DataFile)}, names...)
	if out, err := exec.Command("tar", args...).CombinedOutput(); err != nil {
		tr.Fatalf("%v: %s", err, out)
	}
}

// startAfter starts berthd with a clock that is a given time after the recording, so today's date doesn't matter.
func (tr *trial) startAfter(d time.Duration) {
	tr.Helper()
	tr.must(doctor.Clock{Now: tr.release.RecordedAt.Add(d)}.Record(tr.host.Data())) // as an operator confirms a long downtime
	tr.host.Env = []string{"BERTH_CLOCK_AHEAD=" + time.Until(tr.release.RecordedAt.Add(d)).String()}
	tr.must(StartHost(tr.Context(), tr.host))
}

func (tr *trial) wantAnswers(want []Answer, ignored ...string) {
	tr.Helper()
	got, err := tr.client.Ask(tr.Context(), want)
	tr.must(err)
	for _, difference := range Differences(want, got, ignored...) {
		tr.Error(difference)
	}
}

// The newest berthd starts with the data directory of each release, and gives the answers that the release gave. More
// than a year later, when certificates, tokens and logs have expired, the API key, the secrets and the volumes still
// work.
func TestDataDirectory(t *testing.T) {
	tier.Invariant(t)
	forEachRelease(t, func(tr *trial) {
		want := tr.recordedAnswers()
		tr.unpack()
		if snapshots, _ := filepath.Glob(filepath.Join(tr.host.Data(), "raft", "snapshots", "*", "*")); len(snapshots) == 0 {
			tr.Error("invalid: the data has no snapshot of Raft")
		}
		tr.startAfter(0)
		tr.wantAnswers(want, "cluster_version", "modify_index")

		tr.must(tr.host.Stop())
		tr.startAfter(400 * 24 * time.Hour)
		tr.useInstances()
		tr.checkJobsAreKept()
		tr.run(tr.client, "admin audit --verify")
	})
}

// useInstances starts the stopped instances of the data as their owner, and checks their secrets and their volumes.
func (tr *trial) useInstances() {
	tr.Helper()
	tr.must(ImportImage(tr.Context(), tr.host))
	owner := Client{Bin: bin, Host: tr.host, Key: tr.release.APIKey}
	for _, w := range Workspaces {
		tr.run(owner, "start "+Instance+" -w "+w)
	}
	for _, w := range Workspaces {
		tr.waitForOutput(owner, SecretValue+"\n"+VolumeText, "exec -w "+w+" "+Instance+" -- sh -c", "echo $"+SecretName+"; cat "+VolumeFile)
	}
}

// The newest berthd restores the snapshot of each release on a host that has lost its state, as the runbook
// describes.
func TestSnapshot(t *testing.T) {
	tier.Invariant(t)
	forEachRelease(t, func(tr *trial) {
		want := tr.recordedAnswers()
		tr.unpack("./secret.key", "./node-id", "./volumes")
		tr.startAfter(0)
		file := filepath.Join(tr.release.Dir, SnapshotFile)
		tr.run(tr.client, "admin cluster snapshot inspect", file)
		tr.run(tr.client, "admin cluster snapshot restore --yes", file)
		want = slices.DeleteFunc(want, func(a Answer) bool { return a.NotRestored })
		tr.wantAnswers(want, "cluster_version", "modify_index", "incarnation")
		tr.useInstances()
		tr.checkJobsAreKept()
	})
}

func TestDifferences(t *testing.T) {
	for _, test := range []struct {
		was, now string
		grows    bool
		want     int
	}{
		{`[{"a": 1, "b": [2]}]`, `[{"a": 1, "b": [2], "new": 3}]`, false, 0},
		{`{"a": 1, "b": [2], "c": {"d": 1}}`, `{"b": [2, 3], "c": 1}`, false, 3},
		{`{"a": 1}`, `{"a": [1]}`, false, 1},
		{`{"ignored": 1}`, `{"ignored": 2}`, false, 0},
		{`[1]`, `[2, 1]`, false, 1},
		{`[1]`, `[2, 1]`, true, 0},
		{`[1, 3]`, `[2, 1]`, true, 1},
		{`text`, `other text`, false, 1},
		{`{"runs": [{"message": "exit code 3"}]}`, `{"runs": [{"message": "exited with 3"}]}`, false, 0},
		{`[{"stop_message": "deleted"}]`, `[{"stop_message": "was deleted"}]`, true, 0},
		{`{"message": "exit code 3"}`, `{"message": ""}`, false, 1},
		{`{"message": "exit code 3"}`, `{}`, false, 1},
		{`{"message": "done", "reason": "exited"}`, `{"message": "ended", "reason": "ended"}`, false, 1},
		{`{"description": "chapters"}`, `{"description": "pages"}`, false, 1},
	} {
		got := Differences([]Answer{{Values: parseOutput(test.was), Grows: test.grows}}, []Answer{{Values: parseOutput(test.now)}}, "ignored")
		if len(got) != test.want {
			t.Errorf("%+v: %q", test, got)
		}
	}
}

func TestMissingCommit(t *testing.T) {
	r, err := New("v0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	r.Commit = strings.Repeat("1", 40)
	if err := r.Build(t.Context(), t.TempDir()); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("without the commit: %v", err)
	}
}
