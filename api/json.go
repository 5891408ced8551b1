package api

import (
	"encoding/json"
	"errors"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
)

// formats maps the supported media types to their encoders and decoders.
var formats = map[string]huma.Format{"application/json": jsonFormat, "json": jsonFormat}

// jsonFormat encodes values as JSON. A Page from the page cache is already encoded, so its bytes are written directly.
var jsonFormat = huma.Format{
	Marshal: func(w io.Writer, v any) error {
		if p, ok := v.(interface{ encodedBody() []byte }); ok && p.encodedBody() != nil {
			_, err := w.Write(p.encodedBody())
			return err
		}
		return huma.DefaultJSONFormat.Marshal(w, v)
	},
	Unmarshal: unmarshalJSON,
}

// unmarshalJSON is json.Unmarshal, except that integer fields also accept whole numbers such as 20.0 and
// 2e1, because some clients write all numbers with a fraction.
func unmarshalJSON(data []byte, to any) error {
	err := json.Unmarshal(data, to)
	var mismatch *json.UnmarshalTypeError
	if errors.As(err, &mismatch) && strings.HasPrefix(mismatch.Value, "number ") {
		return json.Unmarshal(jsonToken.ReplaceAllFunc(data, plainInteger), to)
	}
	return err
}

// jsonToken matches a JSON string or number. Strings are matched so that digits inside them aren't taken for numbers.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?[0-9][0-9.eE+-]*`)

// plainInteger rewrites a whole number such as 2e1 as plain digits. It leaves other tokens unchanged, including numbers
// above 2^53, because a float64 can't represent those exactly.
func plainInteger(token []byte) []byte {
	x, err := strconv.ParseFloat(string(token), 64)
	if err != nil || x != math.Trunc(x) || math.Abs(x) > 1<<53 {
		return token
	}
	return strconv.AppendInt(nil, int64(x), 10)
}

// NilIfZero returns a pointer to value, or nil if it's the zero value, so that JSON shows it as null or omits it.
func NilIfZero[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	if t, ok := any(value).(time.Time); ok && t.IsZero() {
		return nil
	}
	return &value
}

// FormatNumber formats x without an exponent.
func FormatNumber(x float64) string {
	if x == math.Trunc(x) {
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'f', -1, 64)
}
