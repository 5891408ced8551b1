package client

import (
	"context"
	"net/http"
	"time"

	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
)

// NoTimeout is the timeout for a wait that only its context can end.
const NoTimeout = 100 * 365 * 24 * time.Hour

// maxPoll is the longest that the daemon holds a long-polling request open.
const maxPoll = 60 * time.Second

// pullPollInterval replaces maxPoll while an image is being pulled or saved, or a volume is being transferred. Their
// progress isn't stored in the instance, so it wouldn't end a long poll.
const pullPollInterval = 500 * time.Millisecond

// pollTime returns how long the daemon should hold the next request while waiting for inst to change.
func pollTime(inst *model.Instance) time.Duration {
	switch inst.Reason {
	case model.ReasonPulling, model.ReasonSavingImage, model.ReasonVolumeIncoming:
		return pullPollInterval
	}
	return maxPoll
}

// pollTimeout returns the timeout parameter for a long-polling request: hold, or the time until deadline if that's
// shorter.
func pollTimeout(hold time.Duration, deadline time.Time) string {
	remaining := max(time.Until(deadline), 0)
	return min(hold, remaining).String()
}

// Wait waits until an instance reaches phase, which is "running", "stopped" or "deleted". progress, if not nil, is
// called with each intermediate state. If the connection breaks after the first response, Wait tries to reconnect for
// up to reconnectTime.
//
// The error has CodeConflict if the instance has failed or can't reach the phase, and CodeUnavailable if the timeout
// expires. If ctx is done, Wait returns ctx.Err(). When waiting for "deleted", a missing instance counts as success,
// and the result is the last state seen, or nil.
func (c *Client) Wait(
	ctx context.Context, ref, phase string, timeout time.Duration, progress func(*model.Instance),
) (*model.Instance, error) {
	deadline := time.Now().Add(timeout)
	var last *model.Instance
	var lastResponse time.Time
	for {
		query := params{"phase": phase, "timeout": "0s"} // the first request returns the current state
		if last != nil {
			query["timeout"] = pollTimeout(pollTime(last), deadline)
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

		// lastResponse is zero until the first response, so a failure of the first request isn't retried.
		brieflyDown := model.CodeOf(err) == model.CodeUnavailable && time.Since(lastResponse) < reconnectTime
		canReconnect := brieflyDown && time.Until(deadline) > 0
		if canReconnect && retry.Sleep(ctx, reconnectPause, nil) {
			continue
		}
		if err != nil {
			return last, err
		}

		lastResponse = time.Now()
		if hasReached(inst, phase) {
			return inst, nil
		}

		changed := last == nil || inst.ModifyIndex != last.ModifyIndex || inst.Message != last.Message
		if progress != nil && changed {
			progress(inst)
		}

		last = inst
		ref = inst.ID // a deleted instance's name can be reused, so follow the ID from now on
		if time.Until(deadline) <= 0 {
			return inst, model.Errorf(model.CodeUnavailable,
				"timed out after %[3]s waiting for %[1]s to be %[2]s: it %[4]s",
				inst.Name, phase, words.Duration(timeout), inst.DescribeStatus(inst.LatestRun))
		}
	}
}

// hasReached reports whether an instance is in the given phase. An instance counts as "deleted" only once the
// daemon no longer returns it, except for an array's task, which stays for as long as the array.
func hasReached(inst *model.Instance, phase string) bool {
	switch phase {
	case "running":
		stopping := inst.LatestRun != nil && inst.LatestRun.Phase == model.PhaseStopping
		return inst.Status == model.StatusRunning && inst.Desired == model.DesiredRunning && !stopping
	case "stopped":
		return inst.Status == model.StatusStopped
	case "deleted":
		return inst.Status == model.StatusDeleted && inst.Desired == model.DesiredStopped
	}
	return false
}
