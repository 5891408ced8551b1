package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"reflect"
	"strconv"
	"syscall"
	"time"

	"berth/internal/retry"
	"berth/internal/stream"
	"berth/model"
	"berth/model/message"
)

const (
	// continueTimeout is how long an upload waits for the response "100 Continue".
	continueTimeout = 2 * time.Second
	// maxAttempts and maxRetryPause bound the retries while the cluster has no leader. An election
	// takes one or two seconds.
	maxAttempts   = 5
	maxRetryPause = 2 * time.Second
	// maxResponseBytes bounds a response. A page of 500 objects of the largest size fits.
	maxResponseBytes = 256 << 20
)

// request is a request to the daemon. At most one of body and stream is set.
type request struct {
	method     string
	path       string // below /berth/v1
	isRootPath bool   // path is below the server's root, not below /berth/v1
	isHarmless bool   // a repetition does no harm, so the request has no Idempotency-Key and needs no leader to store one
	query      params
	header     http.Header
	body       any
	stream     io.Reader // streamed body, which can't be sent again
}

// params are the query parameters of a request. Values that are empty, false, 0 or nil are left out.
type params map[string]any

// String returns the parameters as the end of an address.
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
	answer := new(T)
	if res.StatusCode == http.StatusNoContent {
		return answer, nil
	}
	if err := json.NewDecoder(io.LimitReader(res.Body, maxResponseBytes)).Decode(answer); err != nil {
		if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, model.Errorf(model.CodeConflict, "berthd's answer to %s %s has another form of %q than this client knows: "+
				"compare the versions with `berth version`, and install the client of the same release as berthd",
				r.method, r.path, mismatch.Field)
		}
		return nil, fmt.Errorf("read the answer to %s %s: %w", r.method, r.path, err)
	}
	return answer, nil
}

// requestLines sends a request whose response has one object per line, and calls handle until handle returns false.
func requestLines[T any](ctx context.Context, c *Client, r request, handle func(T) bool) error {
	res, err := c.send(ctx, r)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	for lines := json.NewDecoder(res.Body); ; {
		var line T
		switch err := lines.Decode(&line); {
		case errors.Is(err, io.EOF):
			return stream.EndError(res)
		case err != nil:
			return c.interruptedError(ctx, fmt.Errorf("%w: %w", stream.ErrBroken, err))
		case !handle(line):
			return nil
		}
	}
}

// do sends a request and ignores the body of the response.
func (c *Client) do(ctx context.Context, r request) error {
	res, err := c.send(ctx, r)
	if err == nil {
		res.Body.Close()
	}
	return err
}

// send sends a request, repeats it while the cluster has no leader, and returns a successful
// response.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	body, err := json.Marshal(r.body)
	if err != nil {
		return nil, fmt.Errorf("encode the body of %s %s: %w", r.method, r.path, err)
	}
	header := c.buildHeader(ctx, r)
	for attempt := 1; ; attempt++ {
		res, err := c.sendOnce(ctx, r, header, body)
		if err != nil {
			return nil, err
		}
		if res.StatusCode < 300 {
			if text := res.Header.Get(model.NoticeHeader); text != "" && c.OnNotice != nil {
				c.OnNotice(text)
			}
			return res, nil
		}
		pause, again := retryAfter(res)
		err = decodeProblem(res)
		res.Body.Close()
		if !again || r.stream != nil || attempt == maxAttempts || !retry.Sleep(ctx, pause, nil) {
			return nil, err
		}
	}
}

func (c *Client) buildHeader(ctx context.Context, r request) http.Header {
	h := http.Header{}
	maps.Copy(h, r.header)
	if c.options.Token != "" {
		h.Set("Authorization", "Bearer "+c.options.Token)
	}
	if c.options.Workspace != "" {
		h.Set("X-Berth-Workspace", c.options.Workspace)
	}
	if r.body != nil {
		h.Set("Content-Type", "application/json")
	}
	if r.stream != nil {
		h.Set("Content-Type", cmp.Or(h.Get("Content-Type"), "application/x-tar"))
		h.Set("Expect", "100-continue") // the daemon can reject the request before gigabytes are sent
	}
	if r.method != http.MethodGet && r.stream == nil && !r.isHarmless {
		key, ok := ctx.Value(idempotencyKey{}).(string)
		if !ok {
			key = rand.Text()
		}
		h.Set("Idempotency-Key", key)
	}
	return h
}

func (c *Client) sendOnce(ctx context.Context, r request, header http.Header, body []byte) (*http.Response, error) {
	reader := r.stream
	if r.body != nil {
		reader = bytes.NewReader(body)
	}
	address := c.base + apiPath + r.path
	if r.isRootPath {
		address = c.base + r.path
	}
	req, err := http.NewRequestWithContext(ctx, r.method, address+r.query.String(), reader)
	if err != nil {
		return nil, fmt.Errorf("request to %s: %w", c.options.displayAddress(), err)
	}
	req.Header = header
	res, err := c.http.Do(req)
	if err != nil {
		return nil, c.connectionError(ctx, err)
	}
	return res, nil
}

// connectionError returns an error that says what to do about a daemon that doesn't answer.
func (c *Client) connectionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // without the URL, which is made up for a socket
	}
	hint := "check systemctl status berthd"
	var unverified *tls.CertificateVerificationError
	switch {
	case errors.Is(err, errAuthorityChanged):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s is not the expected one: %v", c.options.displayAddress(), err).
			Then("Nothing was sent. If the cluster was reinstalled or has a new certificate, log in with the " +
				"line that '`berth status`' on a server shows; otherwise this may be an attack")
	case errors.As(err, &unverified) && isOutsideValidity(unverified.Err):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s isn't valid now: %v", c.options.displayAddress(), unverified.Err).
			Then("If the clock of this host is right, an administrator must renew the certificate " +
				"('`berth status`' on a server names the file)")
	case errors.As(err, &unverified) && errors.As(unverified.Err, new(x509.HostnameError)):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s can't be verified: %v", c.options.displayAddress(), unverified.Err).
			Advise("log in with a name that the certificate has, as in the line that '`berth status`' on a server shows")
	case errors.As(err, &unverified):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s can't be verified: %v", c.options.displayAddress(), unverified.Err).
			Advise("log in with the line that '`berth status`' on a server shows, or name the certificate's "+
				"authority: `berth login %s --ca-file FILE`", c.options.displayAddress())
	case c.options.Addr != "":
		hint = "check the address, and that berthd runs there"
	case errors.Is(err, os.ErrPermission):
		return model.Errorf(model.CodeDenied,
			"you may not use berthd's control socket %s, which gives the rights of root: %s", c.options.displayAddress(),
			model.LoginAdvice(userName()))
	case errors.Is(err, os.ErrNotExist):
		hint = "the socket doesn't exist. If berthd should run here, check systemctl status berthd. For a remote cluster, run berth login ADDRESS"
	case errors.Is(err, syscall.ECONNREFUSED):
		hint = "berthd isn't running; check systemctl status berthd"
	}
	return model.Errorf(model.CodeUnavailable, "can't reach berthd at %s: %v: %s", c.options.displayAddress(), err, hint)
}

// isOutsideValidity reports whether a certificate was refused because of its period of validity.
func isOutsideValidity(err error) bool {
	var invalid x509.CertificateInvalidError
	return errors.As(err, &invalid) && invalid.Reason == x509.Expired
}

// userName returns the login name of the caller on this host, or a placeholder.
func userName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "NAME"
}

// retryAfter reports whether a retry may succeed, and after which time.
func retryAfter(res *http.Response) (time.Duration, bool) {
	seconds, err := strconv.Atoi(res.Header.Get("Retry-After"))
	if res.StatusCode != http.StatusServiceUnavailable && res.StatusCode != http.StatusTooManyRequests || err != nil {
		return 0, false
	}
	return min(time.Duration(seconds)*time.Second, maxRetryPause), true
}

// decodeProblem returns the error of an unsuccessful response (RFC 9457).
func decodeProblem(res *http.Response) error {
	var p struct {
		message.Text
		Code      model.Code        `json:"code"`
		Detail    string            `json:"detail"`
		Fields    map[string]string `json:"fields"`
		RequestID string            `json:"request_id"`
		Unknown   *struct {
			Version string   `json:"version"`
			Fields  []string `json:"fields"`
		} `json:"unknown"`
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	kind, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type"))
	if err != nil || kind != "application/problem+json" || json.Unmarshal(text, &p) != nil || p.Code == "" {
		return foreignResponseError(res)
	}
	if p.Code == model.CodeInternal && p.RequestID != "" {
		p.Detail += " (request " + p.RequestID + " in berthd's log)"
	}
	p.Message = p.Detail
	e := &model.Error{Code: p.Code, Text: p.Text, Fields: p.Fields}
	if p.Unknown != nil {
		return &UnknownError{Err: e, Version: p.Unknown.Version, Fields: p.Unknown.Fields}
	}
	return e
}

// foreignResponseError explains an unsuccessful response that another program has sent, such as a reverse proxy.
func foreignResponseError(res *http.Response) error {
	code, advice := model.CodeInternal, "check the address"
	switch res.StatusCode {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		code, advice = model.CodeUnavailable, "a proxy gets no answer from berthd: try again, or ask an operator whether berthd runs"
	case http.StatusRequestEntityTooLarge:
		advice = "a proxy limits the size of uploads: ask an operator to remove the limit"
	}
	return model.Errorf(code, "the response (%s) isn't from berthd: %s", res.Status, advice)
}
