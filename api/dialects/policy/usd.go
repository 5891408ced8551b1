package policy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/internal/words"
	"berth/model"
)

// usd is an amount in micro-USD. JSON shows the amount as a decimal number of USD.
type usd int64

const usdDecimals = 6

// MarshalJSON writes every digit and at least one decimal, such as 100.0.
func (u usd) MarshalJSON() ([]byte, error) { return formatScaled(int64(u), usdDecimals), nil }

// usdPerToken is a price in micro-USD per million tokens. JSON shows the price as a decimal number
// of USD per token.
type usdPerToken int64

const tokenPriceDecimals = 12

// MarshalJSON writes every digit and at least one decimal, such as 0.0000025.
func (u usdPerToken) MarshalJSON() ([]byte, error) {
	return formatScaled(int64(u), tokenPriceDecimals), nil
}

// formatScaled formats n / 10^decimals as a decimal number.
func formatScaled(n int64, decimals int) []byte {
	digits := fmt.Sprintf("%0*d", decimals+1, n)
	whole := digits[:len(digits)-decimals]
	fraction := strings.TrimRight(digits[len(digits)-decimals:], "0")
	return []byte(whole + "." + cmp.Or(fraction, "0"))
}

// describeUSD makes OpenAPI describe amounts as numbers.
func describeUSD(schemas huma.Registry) {
	schemas.RegisterTypeAlias(reflect.TypeFor[usd](), reflect.TypeFor[float64]())
	schemas.RegisterTypeAlias(reflect.TypeFor[json.Number](), reflect.TypeFor[float64]())
	schemas.RegisterTypeAlias(reflect.TypeFor[usdPerToken](), reflect.TypeFor[float64]())
	schemas.RegisterTypeAlias(reflect.TypeFor[model.Optional[usd]](), reflect.TypeFor[*float64]())
	schemas.RegisterTypeAlias(reflect.TypeFor[model.Optional[json.Number]](), reflect.TypeFor[*float64]())
}

// microUSD converts a non-negative amount of USD to micro-USD. It returns nil if n is nil.
func microUSD(field string, n *json.Number) (*int64, error) {
	if n == nil {
		return nil, nil
	}

	micro, ok := scale(*n, usdDecimals, model.MaxMoney)
	if !ok {
		return nil, model.InvalidField(field, "%.40s exceeds the maximum of %s (use null for unlimited)",
			*n, words.ExactMoney(model.MaxMoney))
	}
	return &micro, nil
}

// scale returns n × 10^decimals for a non-negative n. The result is rounded to the nearest integer, because clients
// send sums such as 110.00000000000001. ok is false if the result is above limit.
//
// scale works on the digits, because a float64 can't represent amounts such as 0.1 exactly.
func scale(n json.Number, decimals int, limit int64) (scaled int64, ok bool) {
	text := strings.TrimPrefix(n.String(), "-") // allow -0
	mantissa, exponent, _ := strings.Cut(strings.ToLower(text), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "0")

	// The error can be ignored: ParseInt returns 0 if there's no exponent, and the nearest valid value if the exponent
	// is out of range. Both are the right result here.
	shift, _ := strconv.ParseInt(exponent, 10, 32)

	// length is the number of digits before the decimal point after scaling. For 12.345 with 2 decimals, digits is
	// "12345" and length is 4, which gives 1234.5 before rounding. A negative length means a value below 0.1.
	length := len(digits) + decimals - len(fraction) + int(shift)
	if digits == "" || length < 0 {
		return 0, true
	}
	if length > len(strconv.FormatInt(limit, 10)) { // more digits than limit, so certainly above it
		return 0, false
	}

	// Pad with zeros until there's one digit beyond the result's length. That extra digit decides the rounding.
	if len(digits) <= length {
		digits += strings.Repeat("0", length+1-len(digits))
	}

	scaled, _ = strconv.ParseInt("0"+digits[:length], 10, 64) // can't overflow: it has no more digits than limit
	if digits[length] >= '5' {
		scaled++
	}
	return scaled, scaled <= limit
}
