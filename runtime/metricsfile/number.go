package metricsfile

import (
	"bytes"
	"errors"
	"math"
	"strconv"
)

// Limits on the numbers that strconv.ParseFloat converts quickly. Beyond them, it can fall back on arithmetic that takes
// a thousand times as long, so a file full of such numbers would take many minutes.
const (
	maxQuickDigits   = 19
	maxQuickExponent = 280
)

// parseNumber parses a decimal number, NaN or Infinity. The result for an extremely long, large or small number can be
// off in its last digits.
func parseNumber(word []byte) (v value, ok bool) {
	mantissa := word
	exponent := 0
	if e := bytes.IndexAny(word, "eE"); e >= 0 {
		parsed, err := strconv.ParseInt(string(word[e+1:]), 10, 16) // clamps the result if it's out of range
		if err != nil && !errors.Is(err, strconv.ErrRange) {
			return v, false
		}
		mantissa = word[:e]
		exponent = int(parsed)
	}

	var number float64
	if isQuick(mantissa, exponent) {
		parsed, err := strconv.ParseFloat(string(word), 64)
		number = parsed
		ok = err == nil
	} else {
		number, ok = approximate(mantissa, exponent)
	}
	return value{number: number, isNumber: true}, ok
}

// isQuick reports whether strconv.ParseFloat converts mantissa × 10^exponent quickly.
func isQuick(mantissa []byte, exponent int) bool {
	// Leading zeros make a number smaller, just like a negative exponent, so they're limited too.
	const maxLeadingBytes = len("-0.0000")

	significant := bytes.TrimLeft(mantissa, "+-0.")
	leadingBytes := len(mantissa) - len(significant)
	digits := len(significant) - bytes.Count(significant, []byte("."))
	magnitude := max(exponent, -exponent)
	return leadingBytes <= maxLeadingBytes && digits <= maxQuickDigits && magnitude <= maxQuickExponent
}

// approximate returns mantissa × 10^exponent, computed from the leading digits.
func approximate(mantissa []byte, exponent int) (number float64, ok bool) {
	mantissa, negative := bytes.CutPrefix(mantissa, []byte("-"))
	whole, fraction, _ := bytes.Cut(mantissa, []byte("."))
	exponent -= len(fraction)

	// Read the digits as one integer. Once a float64 can't hold any more of them, the rest only raise the exponent.
	const enoughDigits = 1e17
	for _, digits := range [][]byte{whole, fraction} {
		for _, c := range digits {
			switch {
			case c < '0' || c > '9':
				return 0, false
			case number < enoughDigits:
				number = number*10 + float64(c-'0')
			default:
				exponent++
			}
		}
	}

	// Scale in two steps, because the power alone may be out of range. Zero times infinity would be NaN.
	if number != 0 {
		number *= math.Pow10(exponent / 2)
		number *= math.Pow10(exponent - exponent/2)
	}
	if negative {
		number = -number
	}
	return number, len(whole)+len(fraction) > 0
}
