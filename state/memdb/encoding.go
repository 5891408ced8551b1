package memdb

import "github.com/fxamacker/cbor/v2"

// Rows and log entries are both encoded as deterministic CBOR, so equal values produce equal bytes. Nil and empty
// collections are encoded the same way. The decoder rejects unknown fields and duplicate keys, so that data is never
// lost silently.
var (
	encoder = must(encodeOptions().EncMode())
	decoder = must(cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements:  maxElements,
		MaxMapPairs:       maxElements,
		MaxNestedLevels:   maxDepth,
		// Accept invalid UTF-8. A container's error message can contain any bytes, and a decoding error would stop the
		// server.
		UTF8: cbor.UTF8DecodeInvalid,
	}.DecMode())
)

// The encoder has no size limits, and a Raft log entry that can't be decoded stops every server. So the decoder's
// limits are far above what fits in a 1 MiB request. High limits are safe, because the decoder checks that the elements
// are really there before it allocates memory for them.
const (
	maxElements = 16 << 20
	maxDepth    = 256
)

// Marshal encodes a row or the contents of a log entry.
func Marshal(v any) ([]byte, error) { return encoder.Marshal(v) }

// Unmarshal decodes data that was produced by Marshal.
func Unmarshal(data []byte, v any) error { return decoder.Unmarshal(data, v) }

func encodeOptions() cbor.EncOptions {
	o := cbor.CoreDetEncOptions()
	o.Time = cbor.TimeRFC3339Nano
	o.NilContainers = cbor.NilContainerAsEmpty
	return o
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // the options are constant, so any test would catch a bad one
	}
	return v
}
