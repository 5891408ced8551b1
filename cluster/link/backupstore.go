package link

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"berth/model"
	"berth/model/stream"
)

// The response to pathListObjects has one "NAME BYTES" line per object.
const (
	maxObjectLine  = 512     // in bytes
	maxObjectLines = 1 << 25 // enough for 32 TiB in one directory
)

// backupStore implements model.ObjectStore with the backup storage on another node. serveBackupStore is the other end.
type backupStore struct{ node *agent }

func (a *agent) BackupStore() model.ObjectStore { return backupStore{a} }

// RawBytes is a response that's sent as is, rather than as JSON.
type RawBytes []byte

// MarshalBinary implements encoding.BinaryMarshaler.
func (b RawBytes) MarshalBinary() ([]byte, error) { return b, nil }

// UnmarshalBinary keeps data without copying it.
func (b *RawBytes) UnmarshalBinary(data []byte) error {
	*b = data
	return nil
}

func (s backupStore) Put(ctx context.Context, name string, data []byte) error {
	// Copy data, because after an early response the transport may still be reading while the caller reuses its buffer.
	body := bytes.NewReader(bytes.Clone(data))
	query := url.Values{"name": {name}, "bytes": {strconv.Itoa(len(data))}}
	return s.node.upload(ctx, pathPutObject, query, body, nil)
}

func (s backupStore) Get(ctx context.Context, name string) (data []byte, err error) {
	err = call(ctx, s.node.bulk, pathGetObject, model.MaxObjectBytes, name, (*RawBytes)(&data))
	return data, err
}

func (s backupStore) List(ctx context.Context, dir string, visit func(name string, bytes int64) error) error {
	res, err := postJSON(ctx, s.node.bulk, pathListObjects, dir)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	lines := bufio.NewReaderSize(res.Body, maxObjectLine)
	for range maxObjectLines {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return stream.EndError(res) // nil, unless the node's listing ended with an error
		}
		if err != nil {
			return newUnavailable(ErrBroken, rootCause(ctx, err), "read response from "+pathListObjects)
		}

		text := strings.TrimSuffix(string(line), "\n")
		name, sizeText, _ := strings.Cut(text, " ")
		size, err := strconv.ParseInt(sizeText, 10, 64)
		if err != nil || size < 0 || !strings.HasPrefix(name, dir) {
			return fmt.Errorf("list directory %s: invalid line %.80q", dir, line)
		}
		if err := visit(name, min(size, model.MaxObjectBytes)); err != nil {
			return err
		}
	}
	return fmt.Errorf("directory %s has too many objects (%d or more)", dir, maxObjectLines)
}

func (s backupStore) Delete(ctx context.Context, names ...string) error {
	return CallNode(ctx, s.node.bulk, pathDeleteObjects, names, nil)
}

func (s backupStore) Sync(ctx context.Context) error {
	return CallNode(ctx, s.node.bulk, pathSyncObjects, empty{}, nil)
}

func serveBackupStore(mux *http.ServeMux, agent model.NodeService) {
	mux.Handle(pathPutObject, handleUpload(func(ctx context.Context, q url.Values, body io.Reader) (empty, error) {
		size, _ := strconv.ParseInt(q.Get("bytes"), 10, 64) // just a hint for the buffer size
		data, err := readAll(body, model.MaxObjectBytes, size)
		if err != nil {
			return empty{}, bodyError(err)
		}
		return empty{}, agent.BackupStore().Put(ctx, q.Get("name"), data)
	}))

	mux.Handle(pathGetObject, Handle(func(ctx context.Context, name string) (RawBytes, error) {
		return agent.BackupStore().Get(ctx, name)
	}))

	mux.Handle(pathListObjects, HandleDownload(func(ctx context.Context, dir string, w io.Writer) error {
		lines := bufio.NewWriter(w)
		err := agent.BackupStore().List(ctx, dir, func(name string, size int64) error {
			_, err := fmt.Fprintln(lines, name, size)
			return err
		})

		// Send the lines listed so far, even if the listing failed partway.
		flushErr := lines.Flush()
		if err != nil {
			return err
		}
		return flushErr
	}))

	mux.Handle(pathDeleteObjects, Handle(func(ctx context.Context, names []string) (empty, error) {
		return empty{}, agent.BackupStore().Delete(ctx, names...)
	}))

	mux.Handle(pathSyncObjects, Handle(func(ctx context.Context, _ empty) (empty, error) {
		return empty{}, agent.BackupStore().Sync(ctx)
	}))
}
