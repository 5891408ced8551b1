package client

import (
	"context"
	"io"
	"net/http"
)

// LogOptions select the output of an instance. The zero value selects all output of the latest run.
type LogOptions struct {
	Run        string // run ID; defaults to the latest run
	Previous   bool   // select the run before the latest one
	Follow     bool   // keep streaming until the run finishes
	Tail       *int   // number of lines to show from the end, or nil for all
	Since      string // skip lines older than this RFC 3339 time, or duration such as 10m
	Timestamps bool   // prefix each line with its time in UTC

	// ShouldRetry, if set, is called whenever FollowLogs is about to give up on an unavailable log.
	// If it returns true, FollowLogs tries again.
	ShouldRetry func(error) bool
}

func (o LogOptions) query() params {
	return params{
		"run":        o.Run,
		"previous":   o.Previous,
		"follow":     o.Follow,
		"tail":       o.Tail,
		"since":      o.Since,
		"timestamps": o.Timestamps,
	}
}

// Logs writes the output of an instance to w.
func (c *Client) Logs(ctx context.Context, ref string, o LogOptions, w io.Writer) error {
	_, err := c.streamLogs(ctx, ref, o, w)
	return err
}

// streamLogs is like Logs, but also reports whether the daemon accepted the request.
func (c *Client) streamLogs(ctx context.Context, ref string, o LogOptions, w io.Writer) (opened bool, err error) {
	res, err := c.send(ctx, request{
		method:   http.MethodGet,
		path:     path("instances", ref, "logs"),
		query:    o.query(),
		download: !o.Follow,
	})
	if err != nil {
		return false, err
	}
	return true, c.copyBody(ctx, res, w)
}
