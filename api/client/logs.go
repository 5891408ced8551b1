package client

import (
	"context"
	"io"
	"net/http"
)

// LogOptions select the output of an instance. The zero value selects all output of the latest run.
type LogOptions struct {
	Run        string // id; empty: the latest
	Previous   bool   // the run before the latest one
	Follow     bool   // continue until the run ends
	Tail       *int   // number of lines from the end; nil: all lines
	Since      string // only newer lines: a time (RFC 3339), or a duration before now such as 10m
	Timestamps bool   // each line begins with its time in UTC
	// ShouldRetry, if set, is asked whenever FollowLogs would give up on an unavailable log.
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

// streamLogs is Logs. opened reports whether the daemon accepted the request.
func (c *Client) streamLogs(ctx context.Context, ref string, o LogOptions, w io.Writer) (opened bool, err error) {
	res, err := c.send(ctx, request{
		method:     http.MethodGet,
		path:       path("instances", ref, "logs"),
		query:      o.query(),
		isDownload: !o.Follow,
	})
	if err != nil {
		return false, err
	}
	return true, c.copyBody(ctx, res, w)
}
