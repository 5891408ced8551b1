package client

import (
	"bytes"
	"context"
	"io"
	"math"
	"time"

	"berth/internal/retry"
	"berth/model"
)

// The server can resume a log only from a timestamp, and several lines can share one. So the client always asks for
// timestamps, resumes from the last one, and drops the lines and bytes that it receives twice.
//
// For example, if the connection breaks 10 bytes into the second line with timestamp T, the next one starts again at
// the first line with T. The client drops that line and 10 bytes of the second, and writes everything after that.

// FollowLogs writes an instance's output to w until the run finishes. If the connection breaks, it tries to
// reconnect for up to reconnectTime and resumes where the output left off.
func (c *Client) FollowLogs(ctx context.Context, ref string, o LogOptions, w io.Writer) error {
	out := &resumableLog{w: w, showTimes: o.Timestamps}
	o.Follow = true
	o.Timestamps = true

	var lostAt time.Time // when the last connection closed, if there was one
	for first := true; ; first = false {
		opened, err := c.streamLogs(ctx, ref, o, out)
		if opened {
			lostAt = time.Now()
		}
		if model.CodeOf(err) != model.CodeUnavailable {
			return err
		}

		// Give up if the first attempt failed or the outage has gone on too long, unless the caller wants to retry.
		neverConnected := first && !opened
		if neverConnected || time.Since(lostAt) > reconnectTime {
			if o.ShouldRetry == nil || !o.ShouldRetry(err) {
				return err
			}
		}
		if !retry.Sleep(ctx, reconnectPause, nil) {
			return err
		}

		// Ask for the output from the last timestamp onward, if any output has arrived.
		out.reconnect()
		if out.resume.time != "" {
			o.Since = out.resume.time
			o.Tail = nil
		}
	}
}

// logTimeWidth is the length of the timestamp that precedes each line, including the space after it.
const logTimeWidth = len("2026-01-31T12:00:00.000Z ")

// logPosition is a position in a run's output.
type logPosition struct {
	time  string // the current line's timestamp, as it appears in the output
	line  int    // the line's number among those with this timestamp, starting at 1
	bytes int    // how much of the line has arrived
}

// resumableLog writes log output to w. It removes the timestamp of each line unless showTimes is set. After a
// reconnect, it skips the bytes that it has already written.
type resumableLog struct {
	w         io.Writer
	showTimes bool

	// at is the position reached on the current connection.
	at logPosition

	// resume is where the output from earlier connections ended. It's reset to the zero value, with an empty time,
	// as soon as the current connection delivers output beyond that position.
	resume logPosition

	prefix []byte // the part of the next line's timestamp that has arrived
	inLine bool   // whether the current line's timestamp has arrived, but not its newline
}

// reconnect prepares for a new connection, on which the server repeats all lines with the last timestamp.
func (l *resumableLog) reconnect() {
	// If resume is still set, the last connection broke before it caught up, so the earlier position still applies.
	if l.resume.time == "" {
		l.resume = l.at
	}
	l.at = logPosition{}
	l.prefix = nil
	l.inLine = false
}

func (l *resumableLog) Write(p []byte) (int, error) {
	var out bytes.Buffer
	for rest := p; len(rest) > 0; {
		if !l.inLine { // collect the timestamp, which may arrive in pieces
			n := min(logTimeWidth-len(l.prefix), len(rest))
			l.prefix = append(l.prefix, rest[:n]...)
			rest = rest[n:]
			if len(l.prefix) == logTimeWidth {
				l.startLine()
			}
			continue
		}

		// Take the rest of the line, or as much of it as has arrived.
		end := len(rest)
		if i := bytes.IndexByte(rest, '\n'); i >= 0 {
			end = i + 1
			l.inLine = false
		}
		l.writeLinePiece(&out, rest[:end])
		rest = rest[end:]
	}

	if _, err := l.w.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// writeLinePiece handles the next piece of the current line. It writes to out only what earlier connections didn't
// deliver.
func (l *resumableLog) writeLinePiece(out *bytes.Buffer, piece []byte) {
	repeated := l.repeatedBytes()

	// Put the timestamp back at the start of a line, unless an earlier connection already wrote it.
	if l.showTimes && l.at.bytes == 0 && repeated == 0 {
		out.WriteString(l.at.time + " ")
	}

	l.at.bytes += len(piece)
	newBytes := min(len(piece), l.at.bytes-repeated) // the new bytes, if any, are at the end of the piece
	if newBytes > 0 {
		out.Write(piece[len(piece)-newBytes:])
		l.resume = logPosition{} // this connection has caught up
	}
}

// startLine moves to the next line, once its whole timestamp is in l.prefix.
func (l *resumableLog) startLine() {
	timestamp := string(l.prefix[:logTimeWidth-1])
	if timestamp != l.at.time {
		l.at = logPosition{time: timestamp}
	}

	l.at.line++
	l.at.bytes = 0
	l.inLine = true
	l.prefix = l.prefix[:0]
}

// repeatedBytes returns how many bytes of the current line were already received on earlier connections.
func (l *resumableLog) repeatedBytes() int {
	atResumeTime := l.resume.time != "" && l.at.time == l.resume.time
	if !atResumeTime {
		return 0 // the server repeats only the lines with the timestamp that we resumed from
	}

	switch {
	case l.at.line < l.resume.line:
		return math.MaxInt // the whole line
	case l.at.line == l.resume.line:
		return l.resume.bytes // the connection broke in or right after this line
	}
	return 0
}
