package client

import (
	"context"
	"net/http"
	"time"

	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
)

// maxPoll is the longest that the daemon holds a long-polling request open.
const maxPoll = 60 * time.Second

// pullPollInterval replaces maxPoll while an image is pulled or a volume arrives, because the progress doesn't
// change the instance.
const pullPollInterval = 500 * time.Millisecond

// pollTime returns how long the daemon should hold the next request while waiting for inst to change.
func pollTime(inst *model.Instance) time.Duration {
	if inst.Reason == model.ReasonPulling || inst.Reason == model.ReasonVolumeIncoming {
		return pullPollInterval
	}
	return maxPoll
}

// Wait waits until an instance is "running", "stopped" or "deleted". progress, if not nil, is
// called with each earlier state. If the connection breaks after the first answer, Wait tries for up to reconnectTime
// to continue.
//
// Errors: CodeConflict if the instance has failed or can't reach the phase; CodeUnavailable after
// the timeout; the context's error after the end of ctx. If the phase is "deleted", a missing
// instance is a success; the result is then the last state seen, or nil.
func (c *Client) Wait(ctx context.Context, ref, phase string, timeout time.Duration, progress func(*model.Instance)) (*model.Instance, error) {
	deadline := time.Now().Add(timeout)
	var last *model.Instance
	var answered time.Time // time of the last answer
	for {
		query := params{"phase": phase, "timeout": "0s"} // the first request returns the current state
		if last != nil {
			query["timeout"] = max(min(time.Until(deadline), pollTime(last)), 0).String()
			query["after"] = last.ModifyIndex
		}

		inst, err := requestObject[model.Instance](ctx, c, request{
			method: http.MethodGet,
			path:   path("instances", ref, "wait"),
			query:  query,
		})
		if phase == "deleted" && model.CodeOf(err) == model.CodeNotFound {
			return last, nil
		}

		mayReconnect := model.CodeOf(err) == model.CodeUnavailable && time.Since(answered) < reconnectTime && time.Until(deadline) > 0
		if mayReconnect && retry.Sleep(ctx, reconnectPause, nil) {
			continue
		}
		if err != nil {
			return last, err
		}

		answered = time.Now()
		if hasReached(inst, phase) {
			return inst, nil
		}

		if progress != nil && (last == nil || inst.ModifyIndex != last.ModifyIndex || inst.Message != last.Message) {
			progress(inst)
		}

		last = inst
		ref = inst.ID
		if time.Until(deadline) <= 0 {
			return inst, model.Errorf(model.CodeUnavailable, "timed out after %[3]s waiting for %[1]s to be %[2]s: it %[4]s",
				inst.Name, phase, words.Duration(timeout), inst.DescribeStatus(inst.LatestRun))
		}
	}
}

// hasReached reports whether an instance is in the phase. Only a missing instance has reached
// "deleted".
func hasReached(inst *model.Instance, phase string) bool {
	switch phase {
	case "running":
		return inst.Status == model.StatusRunning && inst.Desired == model.DesiredRunning
	case "stopped":
		return inst.Status == model.StatusStopped
	}
	return false
}
