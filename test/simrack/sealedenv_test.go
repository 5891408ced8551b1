package simrack

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// wantVariables checks variables, given as NAME=VALUE, in the container of an instance's given attempt.
func wantVariables(t *testing.T, u *User, instance string, attempt int, variables ...string) {
	t.Helper()
	run, host := u.AwaitRunning(instance, attempt)
	for _, variable := range variables {
		name, want, _ := strings.Cut(variable, "=")
		if got := host.Containers.Getenv(run.ID, name); got != want {
			t.Errorf("attempt %d of %s has %s=%q, want %q", attempt, instance, name, got, want)
		}
	}
}

// wantNoCanary checks that neither the output of the commands nor a snapshot has the text "canary".
func wantNoCanary(t *testing.T, root *Host, u *User, commands ...string) {
	t.Helper()
	for _, command := range commands {
		wantOutput(t, u, command, "canary", false)
	}

	file := filepath.Join(t.TempDir(), "snapshot")
	root.Berth("admin", "cluster", "snapshot", "save", file)
	snapshot, err := os.ReadFile(file)
	root.rack.Must(err)
	if bytes.Contains(snapshot, []byte("canary")) {
		t.Error("the snapshot has a secret value")
	}
	if !bytes.Contains(snapshot, []byte("readable")) {
		t.Error("the snapshot lacks an ordinary value, so searching it proves nothing")
	}
}

// writeProjectFile writes a file into the directory that the CLI runs in.
func writeProjectFile(r *Rack, name, text string) {
	r.Must(os.WriteFile(filepath.Join(r.env.Dir, name), []byte(text), 0o600))
}

func TestJobsGetSealedVariables(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna := root.AddMember("anna")
		r.env.Dir = t.TempDir()
		r.env.Vars = append(r.env.Vars, "WANDB_API_KEY=canary1", "LOCAL=canary2")
		writeProjectFile(r, "vars", "OUT=canary3/{index}\n")

		flags := strings.Fields("-e WANDB_API_KEY -e LOCAL --env-file vars -e DB=pg://u:canary4@db -e LR=readable " +
			"--on " + r.Workers()[0].Name)
		secrets := []string{"WANDB_API_KEY=canary1", "LOCAL=canary2", "DB=pg://u:canary4@db", "LR=readable"}
		submit(anna, "train", slices.Concat(flags, []string{"--", "sleep", "9999"})...)
		wantVariables(t, anna, "train", 1, append(secrets, "OUT=canary3/{index}")...)
		anna.Await(`LOCAL \[redacted\] .*LR readable`, "get", "train")

		anna.Berth("run", "-d", "copy", "--like", "train")
		wantVariables(t, anna, "copy", 1, secrets...)
		wantRefusal(t, root.User, "only anna can resubmit", "run", "-d", "--like", "anna/train")

		submit(anna, "grid", slices.Concat(flags, []string{"--array", "3-4", "--gang", "2", "--", "sleep", "9999"})...)
		wantVariables(t, anna, "grid_4-1", 1, append(secrets, "OUT=canary3/4")...)
		anna.Berth("run", "-d", "task", "--like", "grid_3-0")
		wantVariables(t, anna, "task-0", 1, "OUT=canary3/3")

		// Setting the same value again is no change.
		wantOutput(t, anna, "set train -e LOCAL", "next start", false)
		wantOutput(t, anna, "set train -e HF_TOKEN=canary5", "at next start: env HF_TOKEN", true)
		restore := saveSnapshot(t, root)
		restore()
		anna.Berth("restart", "train")
		wantVariables(t, anna, "train", 2, append(secrets, "HF_TOKEN=canary5")...)

		wantNoCanary(t, root, anna, "get train", "get train -o json", "get grid_4-1 -o json", "ps -a -o json",
			"events -o json", "run --like train --dry-run -o json")
	})
}

// Any server can open a value that another one sealed, and still can after all of them have restarted.
func TestSealedVariablesSurviveFailoverAndRestart(t *testing.T) {
	Run(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, r *Rack) {
		leader := r.Leader()
		r.env.Vars = append(r.env.Vars, "WANDB_API_KEY=canary1")
		atLeader := leader.AddMember("anna")
		submit(atLeader, "train", "-e", "WANDB_API_KEY", "-e", "LR=readable", "--on", r.Workers()[0].Name,
			"--", "sleep", "9999")
		wantVariables(t, atLeader, "train", 1, "WANDB_API_KEY=canary1")

		r.Kill(leader)
		successor := r.Leader()
		anna := successor.newUser(apiPort, atLeader.options.Token)
		anna.Berth("set", "train", "-e", "HF_TOKEN=canary2")
		anna.Berth("restart", "train")
		wantVariables(t, anna, "train", 2, "WANDB_API_KEY=canary1", "HF_TOKEN=canary2")

		r.Kill(Without(r.Hosts, leader)...)
		for _, h := range r.Hosts {
			h.Start()
		}
		r.Leader()
		atLeader.Await(`HF_TOKEN \[redacted\]`, "get", "train")
		atLeader.Berth("restart", "train")
		wantVariables(t, atLeader, "train", 3, "WANDB_API_KEY=canary1", "HF_TOKEN=canary2")
		wantNoCanary(t, leader, atLeader, "get train -o json", "events -o json")
	})
}

func TestUpKeepsSealedVariables(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		anna := root.AddMember("anna")
		r.env.Dir = t.TempDir()
		r.env.Vars = append(r.env.Vars, "LOCAL=canary1")
		writeProjectFile(r, "berth.yaml", "image: "+Image+"\nenv-file: vars\nenv: {LR: readable}\n")
		writeProjectFile(r, "vars", "FILE=canary2\n")

		anna.Berth("up", "box", "--trust", "-e", "LOCAL", "--", "sleep", "9999")
		wantOutput(t, anna, "up box", "unapplied", false)
		wantOutput(t, anna, "up box -e LOCAL=canary1", "unapplied", false)
		writeProjectFile(r, "vars", "FILE=canary3\n")
		_, err := anna.TryBerth(t.Context(), "up", "box")
		if err == nil || !strings.Contains(err.Error(), "unapplied changes: env FILE\n") {
			t.Errorf("berth up doesn't refuse a changed variable: %v", err)
		}

		// The kept flag's value is no longer on this machine.
		r.env.Vars = slices.DeleteFunc(r.env.Vars, func(v string) bool { return strings.HasPrefix(v, "LOCAL=") })
		anna.Berth("up", "box", "--recreate", "--trust", "--yes")
		wantVariables(t, anna, "box", 1, "LOCAL=canary1", "FILE=canary3")
		wantOutput(t, anna, "up box", "unapplied", false)
		wantNoCanary(t, root, anna, "get box", "get box -o json", "up box --recreate --trust --dry-run -o json")
	})
}
