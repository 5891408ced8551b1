package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

// upTest lets something happen while berth up asks a question.
type upTest struct {
	flags     []string
	question  string
	before    func(s *fakecluster.Server, file string) // may be nil
	meanwhile func(s *fakecluster.Server, file string)
	note      string // of berth up after the answer yes
	instance  string // that runs in the end
}

// TestUpNameTakenMeanwhile checks what berth up does if somebody uses the name while the person reads the question: berth
// up takes another name, unless the instance belongs to the same directory.
func TestUpNameTakenMeanwhile(t *testing.T) {
	t.Run("another instance", func(t *testing.T) {
		upTest{question: "Create train?", note: "Using the name train-2", instance: "train-2", meanwhile: func(*fakecluster.Server, string) {
			runOnTerminal(t, "up", "-d", "train", "-t", "demo")
		}}.run(t)
	})
	t.Run("up in another terminal", func(t *testing.T) {
		upTest{question: "Create train?", note: "train was just created for this directory",
			instance: "train", meanwhile: func(_ *fakecluster.Server, file string) {
				upWithoutWaiting(t, file)
			}}.run(t)
	})
}

// TestUpDeletedMeanwhile checks that berth up --recreate keeps the files if somebody deletes the old instance while the
// person reads the question.
func TestUpDeletedMeanwhile(t *testing.T) {
	volumeLine := func() string {
		for line := range strings.Lines(runOnTerminal(t, "get", "train", "-o", "yaml")) {
			if strings.HasPrefix(line, "volume: ") {
				return line
			}
		}
		t.Fatal("the instance has no volume\n" + runOnTerminal(t, "get", "train", "-o", "yaml"))
		return ""
	}
	var volume string
	upTest{
		flags: []string{"--recreate"}, question: "Recreate train?", note: "train is starting", instance: "train",
		before: func(s *fakecluster.Server, file string) {
			upWithoutWaiting(t, file)
			if err := s.ReportPhase(t.Context(), "train", model.PhaseRunning, "ready", ""); err != nil {
				t.Fatal(err)
			}
			volume = volumeLine()
		},
		meanwhile: func(s *fakecluster.Server, _ string) {
			runOnTerminal(t, "rm", "train")
			if err := s.ReportPhase(t.Context(), "train", model.PhaseStopped, "stopped", ""); err != nil {
				t.Fatal(err)
			}
		},
	}.run(t)
	if got := volumeLine(); got != volume {
		t.Errorf("the new instance has the %s, want the %s", got, volume)
	}
}

// upWithoutWaiting creates the instance of the file, and doesn't wait for its start.
func upWithoutWaiting(t *testing.T, file string) {
	t.Helper()
	terminal, end := openTerminal(t)
	if code := run([]string{"up", "--yes", "-d", "-f", file}, os.Stdin, terminal, terminal); code != 0 {
		t.Errorf("exit code %d", code)
	}
	t.Log(end())
}

func (u upTest) run(t *testing.T) {
	t.Helper()
	dir := testenv.SocketDir(t)
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	t.Setenv("XDG_STATE_HOME", filepath.Join(dir, "state"))
	file := filepath.Join(dir, "train.yaml")
	if err := os.WriteFile(file, []byte("template: kept\nname: train\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if u.before != nil {
		u.before(server, file)
	}
	master, terminal := pseudoTerminal(t, 24, 80)
	defer master.Close()
	code := make(chan int, 1)
	go func() {
		code <- run(append([]string{"up", "-f", file}, u.flags...), terminal, terminal, terminal)
		terminal.Close() // ends readUntil
	}()
	var shown bytes.Buffer
	readUntil := func(text string) {
		part := make([]byte, 1024)
		for !strings.Contains(shown.String(), text) {
			n, err := master.Read(part)
			shown.Write(part[:n])
			if err != nil {
				t.Fatalf("%v after %q", err, shown.String())
			}
		}
	}
	readUntil(u.question)
	readUntil("[y/N]")
	u.meanwhile(server, file)
	if _, err := master.WriteString("y\n"); err != nil {
		t.Fatal(err)
	}
	readUntil(u.note)
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	if err := server.AwaitWaiter(ctx, u.instance); err != nil {
		t.Fatal(err)
	}
	if err := server.ReportPhase(ctx, u.instance, model.PhaseRunning, "ready", ""); err != nil {
		t.Fatal(err)
	}
	readUntil("berth stop " + u.instance)
	if got := <-code; got != 0 {
		t.Errorf("exit code %d:\n%s", got, shown.String())
	}
}
