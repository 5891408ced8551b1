package chunks

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
)

const headSize, entrySize = 8, 40

var (
	chunk    = append(make([]byte, Size-1), 1)
	chunkSum = SumOf(chunk)
)

func check(t testing.TB, err error) {
	t.Helper()
	wantError(t, err, nil)
}

func wantError(t testing.TB, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

func listOf(indexes ...int64) *List {
	list := &List{}
	for _, index := range indexes {
		list.Set(index, chunkSum)
	}
	return list
}

// streamOf returns a stream for four chunks that writes some chunks, and clears the only chunk of listOf(0).
func streamOf(written ...int64) []byte {
	var stream bytes.Buffer
	w, _ := NewWriter(&stream, listOf(0), 4)
	for _, index := range written {
		w.Put(index, chunkSum, chunk)
	}
	w.KeepAlive()
	w.Put(0, Sum{}, nil)
	w.Finish()
	return stream.Bytes()
}

func receive(stream []byte, base *List, maxChunks int64) error {
	r, err := NewReader(bytes.NewReader(stream), base, maxChunks)
	for buffer := make([]byte, Size); err == nil; {
		_, _, err = r.Next(buffer)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func TestReaderRefusesBadStreams(t *testing.T) {
	good := streamOf(3)
	const data, afterData = headSize + entrySize, headSize + entrySize + Size
	check(t, receive(good, listOf(0), 4))
	wantError(t, receive(good, listOf(0), 3), ErrInvalid)
	wantError(t, receive(good, listOf(0, 1), 4), ErrInvalid)
	wantError(t, receive(streamOf(4), listOf(0), 5), ErrInvalid)
	wantError(t, receive(slices.Concat(good[:headSize], good[afterData:]), listOf(0), 4), ErrInvalid)
	for _, at := range []int{0, headSize, headSize + 7, data - 1, data, afterData - 1, afterData, len(good) - entrySize, len(good) - 1} {
		wantError(t, receive(good[:at], listOf(0), 4), io.ErrUnexpectedEOF)
		for _, bit := range []byte{1, 128} {
			damaged := slices.Clone(good)
			damaged[at] ^= bit
			wantError(t, receive(damaged, listOf(0), 4), ErrInvalid)
		}
	}
}

func encode(list *List) []byte {
	var encoded bytes.Buffer
	list.Encode(&encoded)
	return encoded.Bytes()
}

func TestDecodeRefusesBadLists(t *testing.T) {
	decode := func(encoded []byte, maxChunks int64) error {
		_, err := Decode(bytes.NewReader(encoded), maxChunks)
		return err
	}
	good := encode(listOf(0, 999))
	check(t, decode(good, 1000))
	wantError(t, decode(good, 999), ErrInvalid)
	wantError(t, decode(slices.Concat(good[:entrySize], good), 1000), ErrInvalid)
	for length := range good {
		wantError(t, decode(good[:length], 1000), io.ErrUnexpectedEOF)
	}
}

// No input causes a panic, or a list with a chunk outside of the disk.
func FuzzStreamsAndLists(f *testing.F) {
	f.Add(streamOf())
	f.Add(encode(listOf(1, 3)))
	f.Fuzz(func(t *testing.T, input []byte) {
		list, err := Decode(bytes.NewReader(input), 4)
		if err != nil {
			list = listOf(0)
			receive(input, list, 4)
		}
		again, err := Decode(bytes.NewReader(encode(list)), 4)
		if err != nil || again.Sum() != list.Sum() {
			t.Fatalf("the list doesn't survive its encoding: %v", err)
		}
	})
}
