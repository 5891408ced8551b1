package workload

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"berth/api/client"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// berth stops instances that sit idle, and connecting over SSH can start them again. But an editor reconnects
// automatically when its instance stops, so a forgotten window would undo every idle stop. An editor retries
// constantly, while a person comes back after a break, so a connection only starts the instance after a quiet period.
//
// Attempts are recorded in a local file. That way, a window on your desktop doesn't lock out your laptop.

// quietTimeAfterIdleStop is how long an instance that was stopped for being idle must go without connection attempts
// before connecting starts it again.
const quietTimeAfterIdleStop = 15 * time.Minute

// checkNotReconnecting returns an error, and records the attempt, if this connection comes too soon after the
// instance's idle stop or after the previous attempt. name is the instance's name as the user typed it.
func checkNotReconnecting(
	ctx context.Context, env local.Env, cl *client.Client, inst *model.Instance, name string,
) error {
	if inst.Run == "" {
		return nil
	}
	run, err := cl.Runs.Get(ctx, inst.Run)
	if err != nil {
		return err
	}
	if run.StopReason != model.ReasonIdle {
		return nil
	}

	file, err := sshFile(env, filepath.Join("ssh_attempts", filepath.Base(inst.ID)))
	if err != nil {
		return err
	}

	now := time.Now()
	isLongAgo := func(at time.Time) bool { return now.Sub(at) >= quietTimeAfterIdleStop }

	// Allow the connection if the quiet period has passed since both the stop and the previous attempt.
	if run.Phase.IsTerminal() && isLongAgo(run.Times.Ended) && isLongAgo(readLastAttempt(env, file)) {
		_ = os.Remove(env.Path(file)) // it may not exist
		return nil
	}

	// Refuse the connection, and restart the quiet period.
	if err := output.WritePrivate(file, []byte(now.Format(time.RFC3339Nano))); err != nil {
		return err
	}
	return model.Errorf(model.CodeConflict,
		"%s was stopped because it was idle, and connecting won't start it until %s after the last attempt",
		name, words.Duration(quietTimeAfterIdleStop)).
		Advise("To start it now: `berth start %s`", name)
}

// readLastAttempt returns the time recorded in file, or the zero time if the file is missing or corrupt.
func readLastAttempt(env local.Env, file string) time.Time {
	text, _ := os.ReadFile(env.Path(file))
	at, _ := time.Parse(time.RFC3339Nano, string(text))
	return at
}
