package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"strconv"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/model/stream"
)

const (
	// continueTimeout is how long an upload waits for a "100 Continue" response.
	continueTimeout = 2 * time.Second

	// maxAttempts and maxRetryPause limit the retries while the cluster has no leader. An election
	// takes one or two seconds.
	maxAttempts   = 5
	maxRetryPause = 2 * time.Second

	// maxResponseBytes limits the size of a response. It's enough for a page of 500 of the largest objects.
	maxResponseBytes = 256 << 20
)

// request is a request to the daemon. At most one of body and stream is set.
type request struct {
	method   string
	path     string // relative to /berth/v1, unless atRoot is set
	atRoot   bool   // path is relative to the server's root
	harmless bool   // safe to repeat, so it's sent without an Idempotency-Key, which only a leader could store
	download bool   // the response may be large, so use a connection that can resume (see Client.transfer)
	query    params
	header   http.Header
	body     any       // sent as JSON
	stream   io.Reader // a streamed body, which can't be sent again

	progress func(sent int64) // if not nil, is called with the number of bytes of stream sent
}

// params are the query parameters of a request. Values that are empty, false, 0 or nil are left out.
type params map[string]any

// String returns the query string with its leading "?", or an empty string if there are no parameters.
func (p params) String() string {
	query := url.Values{}
	for name, value := range p {
		if v := reflect.ValueOf(value); !v.IsZero() {
			query.Set(name, fmt.Sprint(reflect.Indirect(v)))
		}
	}
	if len(query) == 0 {
		return ""
	}
	return "?" + query.Encode()
}

// requestObject sends a request whose response is one object.
func requestObject[T any](ctx context.Context, c *Client, r request) (*T, error) {
	res, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	object := new(T)
	if res.StatusCode == http.StatusNoContent {
		return object, nil
	}

	decoder := json.NewDecoder(io.LimitReader(res.Body, maxResponseBytes))
	if err := decoder.Decode(object); err != nil {
		if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, model.Errorf(model.CodeConflict,
				"unexpected type for field %q in the response to %s %s", mismatch.Field, r.method, r.path).
				Advise("Install the client version that matches berthd. To see both versions: `berth version`")
		}
		return nil, fmt.Errorf("read response to %s %s: %w", r.method, r.path, err)
	}

	// A Page takes its total from the response headers.
	if page, ok := any(object).(interface{ readHeader(http.Header) }); ok {
		page.readHeader(res.Header)
	}
	return object, nil
}

// requestLines sends a request whose response contains one JSON object per line. It passes each object to handle,
// and stops early if handle returns false.
func requestLines[T any](ctx context.Context, c *Client, r request, handle func(T) bool) error {
	res, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	decoder := json.NewDecoder(res.Body)
	for {
		var line T
		err := decoder.Decode(&line)
		if errors.Is(err, io.EOF) {
			return stream.EndError(res) // nil unless the daemon reported an error in a trailer
		}
		if err != nil {
			return c.interruptedError(ctx, fmt.Errorf("%w: %w", stream.ErrBroken, err))
		}

		if !handle(line) {
			return nil
		}
	}
}

// do sends a request and ignores the body of the response.
func (c *Client) do(ctx context.Context, r request) error {
	res, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	res.Body.Close()
	return nil
}

// send sends a request, and retries it while the cluster has no leader. It returns only successful responses, and
// converts all others to errors.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	body, err := json.Marshal(r.body)
	if err != nil {
		return nil, fmt.Errorf("encode request body for %s %s: %w", r.method, r.path, err)
	}

	if recordChange(ctx, r, body) {
		return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
	}

	if r.stream != nil {
		r.stream, err = awaitData(ctx, r.stream)
		if err != nil {
			return nil, err
		}
		if r.progress != nil {
			r.stream = &progressReader{Reader: r.stream, progress: r.progress}
		}
	}

	header := c.buildHeader(ctx, r)
	for attempt := 1; ; attempt++ {
		res, err := c.sendOnce(ctx, r, header, body)
		if err != nil {
			return nil, err
		}

		if res.StatusCode < http.StatusMultipleChoices {
			notice := res.Header.Get(model.NoticeHeader)
			if notice != "" && c.OnNotice != nil {
				c.OnNotice(notice)
			}
			return res, nil
		}

		pause, retryable := retryAfter(res)
		err = decodeProblem(res)
		res.Body.Close()

		if attempt < maxAttempts && rejectsSecretMarks(err) {
			body = withoutSecretMarks(body)
			continue
		}
		if !retryable || r.stream != nil || attempt == maxAttempts {
			return nil, err
		}
		if !retry.Sleep(ctx, pause, nil) {
			return nil, err
		}
	}
}

// buildHeader returns the headers for r. Retries reuse them, so that every attempt has the same Idempotency-Key.
func (c *Client) buildHeader(ctx context.Context, r request) http.Header {
	h := http.Header{}
	maps.Copy(h, r.header)
	h.Set("TE", "trailers") // the daemon uses a trailer to report why a streamed response ended early
	if c.options.Token != "" {
		h.Set("Authorization", "Bearer "+c.options.Token)
	}
	if c.options.Workspace != "" {
		h.Set("X-Berth-Workspace", c.options.Workspace)
	}

	scope, _ := ctx.Value(scopeKey{}).(string)
	if scope == "" {
		scope = c.options.Scope
	}
	if scope != "" {
		h.Set(model.ScopeHeader, scope)
	}

	if r.body != nil {
		h.Set("Content-Type", "application/json")
	}
	if r.stream != nil {
		h.Set("Content-Type", "application/octet-stream")
		h.Set("Expect", "100-continue") // the daemon can reject the request before gigabytes are sent
	}

	needsIdempotencyKey := r.method != http.MethodGet && r.stream == nil && !r.harmless
	if needsIdempotencyKey {
		key, ok := ctx.Value(idempotencyKey{}).(string)
		if !ok {
			key = rand.Text()
		}
		h.Set("Idempotency-Key", key)
	}
	return h
}

// sendOnce makes a single attempt to send r, and returns the response whatever its status. body is r.body as JSON.
func (c *Client) sendOnce(ctx context.Context, r request, header http.Header, body []byte) (*http.Response, error) {
	reader := r.stream
	if r.body != nil {
		reader = bytes.NewReader(body)
	}

	address := c.base + apiPath + r.path
	if r.atRoot {
		address = c.base + r.path
	}

	req, err := http.NewRequestWithContext(ctx, r.method, address+r.query.String(), reader)
	if err != nil {
		return nil, fmt.Errorf("request to %s: %w", c.options.displayAddress(), err)
	}
	req.Header = header

	do := c.http.Do
	if r.stream != nil || r.download {
		do = c.transfer // resumes after an outage
	}

	res, err := do(req)
	if err != nil {
		return nil, c.connectionError(ctx, err)
	}
	return res, nil
}

// retryAfter returns how long to wait before retrying a failed request, and whether a retry might succeed.
func retryAfter(res *http.Response) (time.Duration, bool) {
	if res.StatusCode != http.StatusServiceUnavailable && res.StatusCode != http.StatusTooManyRequests {
		return 0, false
	}

	seconds, err := strconv.Atoi(res.Header.Get("Retry-After"))
	if err != nil {
		return 0, false
	}
	return min(time.Duration(seconds)*time.Second, maxRetryPause), true
}

// download streams a response to w.
func (c *Client) download(ctx context.Context, r request, w io.Writer) error {
	res, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	return c.copyBody(ctx, res, w)
}

// copyBody writes the body of a response to w and closes the body.
func (c *Client) copyBody(ctx context.Context, res *http.Response, w io.Writer) error {
	defer res.Body.Close()
	return c.interruptedError(ctx, stream.CopyBody(w, res))
}

// interruptedError explains a broken connection during a streamed response. It returns other errors unchanged.
func (c *Client) interruptedError(ctx context.Context, err error) error {
	if !errors.Is(err, stream.ErrBroken) {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return model.Errorf(model.CodeUnavailable,
		"request to berthd at %s was interrupted: %v", c.options.displayAddress(), err)
}
