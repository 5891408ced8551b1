package exalsius

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

type logsInput struct {
	Target
	api.RawConnection
	Follow bool `query:"follow" default:"true" doc:"berth extension: set to false to return existing logs without streaming"`
	Tail   int  `query:"tail" default:"-1" minimum:"-1" doc:"berth extension: number of recent lines to start with (-1 for all)"`
}

// Line is one line of output.
type Line struct {
	Pod       string    `json:"pod_name" doc:"workspace name"`
	Namespace string    `json:"pod_namespace"`
	Timestamp time.Time `json:"timestamp" doc:"when the line was written"`
	Message   string    `json:"log_message"`
}

// getLogs streams an instance's output as one JSON object per line. exalsius calls instances workspaces.
func getLogs(ctx context.Context, v *api.View, inst *model.Instance, in *logsInput) (*huma.StreamResponse, error) {
	run, err := native.FindRunWithLogs(v, inst)
	if model.CodeOf(err) == model.CodeConflict {
		// The exalsius specification doesn't allow a 409 for this operation.
		err = model.Errorf(model.CodeNotFound, "%s", api.ProblemOf(err).Detail)
	}
	if model.CodeOf(err) == model.CodeDenied {
		err = withExalsiusTerms(err, inst.ID)
	}
	if err != nil {
		return nil, err
	}

	// toLines wraps the response body, so that the plain text that StreamLogs writes is sent as JSON.
	toLines := func(w io.Writer) io.WriteCloser {
		return &lineWriter{
			to: json.NewEncoder(w),
			line: Line{
				Pod:       inst.Name,
				Namespace: v.Workspace(inst.Workspace).Slug,
				Timestamp: v.Now().UTC().Truncate(time.Microsecond),
			},
		}
	}

	spec := model.LogSpec{Follow: in.Follow, Tail: in.Tail, Timestamps: true}
	return native.StreamLogs(ctx, v, &in.RawConnection, run, spec, ndjsonType, toLines)
}

// maxLine limits the buffering of a line, in bytes. A longer line is sent in several parts.
const maxLine = 64 << 10

// lineWriter encodes each timestamped log line as a JSON object. Close flushes a final line that has no newline.
type lineWriter struct {
	to      *json.Encoder
	line    Line         // reused for every line; only Message and Timestamp change
	partial bytes.Buffer // the start of a line that's still waiting for its newline
}

func (l *lineWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		part, after, complete := bytes.Cut(rest, []byte("\n"))
		l.partial.Write(part)
		rest = after

		if complete || l.partial.Len() >= maxLine {
			if err := l.send(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

func (l *lineWriter) Close() error {
	if l.partial.Len() == 0 {
		return nil
	}
	return l.send()
}

// send encodes the buffered line and empties the buffer.
func (l *lineWriter) send() error {
	l.line.Message = strings.TrimSuffix(l.partial.String(), "\r")
	l.partial.Reset()

	// The later parts of a long line have no timestamp, so they keep the previous one.
	timestamp, rest, _ := strings.Cut(l.line.Message, " ")
	if at, err := time.Parse(time.RFC3339, timestamp); err == nil {
		l.line.Timestamp = at
		l.line.Message = rest
	}
	return l.to.Encode(&l.line)
}
