package api

import (
	"bytes"
	"crypto/sha256"
	"io"
	"sync"
	"testing"
	"testing/iotest"
)

// Without a lock, the test fails with the race detector, and often also without it.
func TestHashedBodyWithTwoReaders(t *testing.T) {
	archive := bytes.Repeat([]byte("archive"), 1<<14)
	body := &hashedBody{ReadCloser: io.NopCloser(iotest.OneByteReader(bytes.NewReader(archive))), hash: sha256.New()}
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() { _, _ = io.Copy(io.Discard, body) })
	}
	readers.Wait()
	if want := sha256.Sum256(archive); !bytes.Equal(body.hash.Sum(nil), want[:]) {
		t.Error("the hash isn't the hash of the archive")
	}
}

// A body with text after its object isn't a repetition of the request with the object alone.
func TestCanonicalJSON(t *testing.T) {
	for body, want := range map[string]string{`{"b": 1, "a": 2}`: `{"a":2,"b":1}`, `{} {}`: `{} {}`, `{`: `{`} {
		if got := string(canonicalJSON([]byte(body))); got != want {
			t.Errorf("%s became %s", body, got)
		}
	}
}
