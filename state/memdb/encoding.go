package memdb

import "github.com/fxamacker/cbor/v2"

// Rows and log entries have one encoding, deterministic CBOR: equal values have equal
// bytes. Empty collections have one form. The decoder refuses unknown fields and duplicate
// keys, so that no data is lost silently.
var (
	encoder = must(encodeOptions().EncMode())
	decoder = must(cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements:  maxElements,
		MaxMapPairs:       maxElements,
		MaxNestedLevels:   maxDepth,
		// Accept invalid UTF-8: the error text of a container may hold any bytes, and a decoding error would stop the
		// server.
		UTF8: cbor.UTF8DecodeInvalid,
	}.DecMode())
)

// The encoder has no limits. Those of the decoder are far above what a request of 1 MiB
// can hold, since a log entry that can't be decoded stops every server. The decoder counts
// the elements that are there before it allocates memory for them.
const (
	maxElements = 16 << 20
	maxDepth    = 256
)

// Marshal encodes a row, or the content of a log entry.
func Marshal(v any) ([]byte, error) { return encoder.Marshal(v) }

// Unmarshal decodes what Marshal has encoded.
func Unmarshal(data []byte, v any) error { return decoder.Unmarshal(data, v) }

func encodeOptions() cbor.EncOptions {
	o := cbor.CoreDetEncOptions()
	o.Time = cbor.TimeRFC3339Nano
	o.NilContainers = cbor.NilContainerAsEmpty
	return o
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // the options are constants: every test would show a wrong one
	}
	return v
}
