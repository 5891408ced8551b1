package backupstore

import (
	"bufio"
	"context"
	"io"
	"slices"
	"strconv"

	"berth/internal/chunks"
)

// A snapshot or an output is a stream in the objects FOLDER/part-0, FOLDER/part-1, and so on. FOLDER/head is written last.
const streamHead = "head"

func streamPart(folder string, number int) string {
	return folder + "/" + partPrefix + strconv.Itoa(number)
}

// writeParts cuts what write produces into parts, and returns their number.
func writeParts(folder string, write func(io.Writer) error, put func(name string, part []byte) error) (count int, err error) {
	out := bufio.NewWriterSize(partWriter(func(part []byte) error {
		count++
		return put(streamPart(folder, count-1), part)
	}), chunks.Size)
	if err = write(out); err == nil {
		err = out.Flush()
	}
	return count, err
}

// partWriter passes on its data in pieces that fit into an object.
type partWriter func([]byte) error

func (put partWriter) Write(data []byte) (int, error) {
	for part := range slices.Chunk(data, chunks.Size) {
		if err := put(part); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

func (f *sealedFolder) readParts(ctx context.Context, folder string, count int, to io.Writer) error {
	for number := range count {
		data, err := f.get(ctx, streamPart(folder, number))
		if err != nil {
			return err
		}
		if _, err := to.Write(data); err != nil {
			return err
		}
	}
	return nil
}
