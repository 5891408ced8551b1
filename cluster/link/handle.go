package link

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"berth/model"
)

// Handle returns a handler for the requests that another node makes with Call. It decodes the JSON request, passes it
// to f, and sends back f's result or error. f's context is canceled when the calling node goes away.
//
// A result that implements encoding.BinaryMarshaler is sent as raw bytes. For large data, JSON would be a third
// bigger and much slower.
func Handle[In, Out any](f func(ctx context.Context, in In) (Out, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := readRequest(w, r, &in); err != nil {
			writeError(w, err)
			return
		}
		out, err := f(r.Context(), in)
		writeResponse(w, r, out, err)
	})
}

func writeResponse(w http.ResponseWriter, r *http.Request, out any, err error) {
	if err != nil {
		writeError(w, err)
		return
	}

	var contentType string
	var text []byte
	if binary, ok := out.(encoding.BinaryMarshaler); ok {
		contentType = bytesType
		text, err = binary.MarshalBinary()
	} else {
		contentType = jsonType
		text, err = json.Marshal(out)
	}
	if err != nil {
		writeError(w, fmt.Errorf("encode response for %s: %w", r.URL.Path, err))
		return
	}

	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	_, _ = w.Write(text) // an error means that the client is gone
}

func readRequest(w http.ResponseWriter, r *http.Request, in any) error {
	if r.Method != http.MethodPost {
		return model.Errorf(model.CodeMalformed, "%s requires POST (got %s)", r.URL.Path, r.Method)
	}

	text, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxJSONBytes))
	if err != nil {
		return bodyError(err)
	}
	if err := json.Unmarshal(text, in); err != nil {
		return model.Errorf(model.CodeMalformed, "invalid request for %s: %v", r.URL.Path, err)
	}
	return nil
}

// bodyError converts an error from reading a request body to the error to send to the client.
func bodyError(err error) error {
	if limit, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return model.Errorf(model.CodeMalformed, "request body exceeds %d bytes", limit.Limit)
	}
	return model.Errorf(model.CodeMalformed, "incomplete request: %v", err)
}

// writeError sends an error response. All errors have the same HTTP status, and the code in the body tells them apart.
func writeError(w http.ResponseWriter, err error) {
	text, _ := json.Marshal(model.ErrorOf(err)) // can't fail, because it holds only strings
	w.Header().Set("Content-Type", errorType)
	w.WriteHeader(http.StatusUnprocessableEntity)
	_, _ = w.Write(text) // an error means that the client is gone
}
