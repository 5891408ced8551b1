package api

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/internal/resume"
	"berth/internal/words"
	"berth/model"
)

// Upload reads a streamed request body, such as an archive. Read fails if no data arrives for uploadIdleTimeout.
type Upload struct {
	from       io.Reader
	control    *http.ResponseController
	HasMinRate bool          // whether to enforce minUploadRate
	waited     time.Duration // total time spent waiting for the client
	received   int64         // in bytes

	// gaveUp holds the error once Read has given up on a slow or silent client. Another goroutine may be in Read while
	// the handler calls Explain.
	gaveUp atomic.Pointer[error]
}

// uploadIdleTimeout is how long an upload can go without any data.
const uploadIdleTimeout = resume.MaxOutage

// minUploadRate is the lowest average rate, in bytes per second, at which a workspace member can upload an image
// archive. It exists because a slow upload keeps other members from importing. Only time spent waiting for the client
// counts.
const minUploadRate = 64 << 10

// uploadGracePeriod is how long an upload can keep the server waiting before minUploadRate is enforced.
const uploadGracePeriod = time.Minute

// Upload returns the streamed body of a request.
func (raw *RawConnection) Upload() *Upload {
	return &Upload{from: raw.r.Body, control: http.NewResponseController(raw.w)}
}

// CheckArchive checks the content type of an uploaded archive without reading the body. It accepts BinaryType, no type
// at all, and application/x-tar, which browsers and other tools choose for a .tar file.
func (raw *RawConnection) CheckArchive() error {
	contentType := raw.r.Header.Get("Content-Type")
	if contentType == "" {
		return nil
	}

	mediaType, _, err := mime.ParseMediaType(contentType)
	archive := mediaType == "application/x-tar" || mediaType == BinaryType
	if err != nil || !archive {
		return NewProblem(http.StatusUnsupportedMediaType, model.CodeMalformed,
			fmt.Sprintf("unsupported content type %[2]q (expected %[1]s)", BinaryType, contentType), nil)
	}
	return nil
}

// checkRate returns an error if the upload is subject to minUploadRate and has fallen below it.
func (u *Upload) checkRate() error {
	if !u.HasMinRate || u.waited <= uploadGracePeriod {
		return nil
	}

	minBytes := int64(u.waited.Seconds()) * minUploadRate
	if u.received < minBytes {
		return model.Errorf(model.CodeUnavailable, "upload is too slow (under %s/s)", words.Bytes(minUploadRate)).
			Advise("Retry on a faster connection, or ask a cluster admin to import the archive")
	}
	return nil
}

// Limits on how long and how much DiscardRest reads.
const (
	drainTime  = 10 * time.Second
	drainBytes = 4 << 30
)

// DiscardRest makes a best effort to drain the body. Call it before responding early, because if the server closes a
// connection with unread data, TCP may drop the response.
func (u *Upload) DiscardRest() {
	_ = u.control.SetReadDeadline(time.Now().Add(drainTime))
	_, _ = io.CopyN(io.Discard, u.from, drainBytes)
	_ = u.control.SetReadDeadline(time.Time{})
}

// Read implements io.Reader.
func (u *Upload) Read(p []byte) (int, error) {
	// Connections without deadlines, such as test recorders, return an error here.
	_ = u.control.SetReadDeadline(time.Now().Add(uploadIdleTimeout))
	if err := u.checkRate(); err != nil {
		u.gaveUp.Store(&err)
		return 0, err
	}

	start := time.Now()
	n, err := u.from.Read(p)
	u.waited += time.Since(start)
	u.received += int64(n)
	if err == nil {
		return n, nil
	}

	_ = u.control.SetReadDeadline(time.Time{})
	if errors.Is(err, io.EOF) {
		return n, err
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		var stalled error = model.Errorf(model.CodeUnavailable, "upload stalled: no data received for %s after %s",
			words.Duration(uploadIdleTimeout), words.Bytes(u.received)).
			Advise("Check the connection and try again. If the data comes from a pipe, save it to a file first")
		u.gaveUp.Store(&stalled)
		return n, stalled
	}
	return n, model.Errorf(model.CodeMalformed, "incomplete archive: %v", err)
}

// Explain returns the error to report, given the result of the code that consumed the upload. If err isn't nil and
// Read gave up on a slow or stalled client, it returns that cause instead. The consumer may be on another node, where
// it only sees the data end early and so blames the archive.
func (u *Upload) Explain(err error) error {
	if cause := u.gaveUp.Load(); err != nil && cause != nil {
		return *cause
	}
	return err
}

// TakeStream is a route option that declares a streamed request body. The handler must read the body with
// RawConnection.Upload.
func TakeStream(description string) func(*huma.Operation) {
	return func(op *huma.Operation) {
		op.RequestBody = &huma.RequestBody{
			Required:    true,
			Description: description,
			Content:     map[string]*huma.MediaType{BinaryType: {Schema: Binary()}},
		}
	}
}
