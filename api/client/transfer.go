package client

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"berth/internal/resume"
	"berth/internal/words"
)

// closeTimeout is how long a finished transfer waits for its connection to close cleanly. Without a clean close,
// berthd would expect the client to reconnect.
const closeTimeout = time.Second

// transfer sends an upload or download request. For a remote daemon, it uses a connection that resumes after an outage.
func (c *Client) transfer(r *http.Request) (*http.Response, error) {
	r.Header.Set(resume.BulkHeader, "true") // identifies the transfer to a worker node that forwards the request
	if r.URL.Scheme != "https" {            // berthd serves plain HTTP only locally
		return c.http.Do(r)
	}

	dialer := &resume.Dialer{
		Config:    resume.Config{Timeout: resume.APITimeout},
		Transport: c.http.Transport,
		URL:       c.base + apiPath + resume.APIPath,
		Header:    http.Header{"Authorization": r.Header["Authorization"]},
		OnOutage:  c.reportOutage,
	}

	// The request's context limits only the dial. The connection itself lives until it's closed or abort is called.
	lifetime, abort := context.WithCancel(context.WithoutCancel(r.Context()))
	conn, err := dialer.Dial(r.Context(), lifetime)
	if err != nil {
		abort()
		if errors.Is(err, resume.ErrRefused) {
			return c.http.Do(r) // fall back to an ordinary connection
		}
		return nil, err
	}

	// finish closes the connection and waits for it to shut down, aborting it after closeTimeout. It runs when the
	// request fails, or when the caller closes the response body.
	finish := func() {
		timer := time.AfterFunc(closeTimeout, abort)
		defer timer.Stop()

		_ = conn.Close() // never fails
		<-conn.Done()
	}

	// Send the request over conn. It's already encrypted, so use DialTLSContext to keep the transport from adding TLS.
	transport := &http.Transport{
		ExpectContinueTimeout: continueTimeout,
		DialTLSContext:        func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}

	res, err := transport.RoundTrip(r)
	if err != nil {
		finish()
		return nil, err
	}

	res.Body = transferBody{res.Body, finish}
	return res, nil
}

// reportOutage tells the user that a transfer has lost its connection and is reconnecting.
func (c *Client) reportOutage() {
	c.http.CloseIdleConnections() // they're probably dead too
	if c.OnNotice != nil {
		c.OnNotice("connection lost; retrying for up to " + words.Duration(resume.MaxOutage))
	}
}

// transferBody is a response body that also closes the transfer's connection when it's closed.
type transferBody struct {
	io.ReadCloser
	finish func()
}

func (b transferBody) Close() error {
	defer b.finish()
	return b.ReadCloser.Close()
}
