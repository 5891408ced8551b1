package model

import (
	"math"
	"math/bits"
	"strconv"
	"strings"

	"berth/internal/words"
)

// Amounts of money are int64 micro-USD. Only the HTTP APIs and the CLI convert them to and from
// decimals, and they never use floating point to do so.
const (
	// MaxMoney is the largest amount in micro-USD: 2^53−1, the largest integer that every JSON
	// parser reads exactly.
	MaxMoney int64 = 1<<53 - 1
	// MaxRate is the largest price in micro-USD per hour: one million USD.
	MaxRate int64 = 1_000_000 * microUSD

	microUSD  = 1_000_000
	msPerHour = 3_600_000

	usdDecimals = 6 // decimal places needed to express micro-USD
)

// Cost returns the cost of ms milliseconds at a rate in micro-USD per hour: ⌊rate × ms / 3600000⌋. It returns
// math.MaxInt64 instead of overflowing.
//
// A run is charged the difference between the Cost of its total run time now and at the previous charge, so rounding
// errors don't add up.
func Cost(rate, ms int64) int64 {
	if rate <= 0 || ms <= 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(rate), uint64(ms))
	return divide128(hi, lo, msPerHour)
}

// divide128 divides the 128-bit number hi:lo by divisor. The result saturates at math.MaxInt64.
func divide128(hi, lo, divisor uint64) int64 {
	if hi >= divisor {
		return math.MaxInt64
	}
	q, _ := bits.Div64(hi, lo, divisor)
	return int64(min(q, math.MaxInt64)) // #nosec G115 -- bounded
}

// MaxAffordableMS returns the longest time in milliseconds whose Cost is at most amount. The
// result is math.MaxInt64 for rate 0 and 0 for a negative amount.
func MaxAffordableMS(rate, amount int64) int64 {
	switch {
	case rate <= 0:
		return math.MaxInt64
	case amount < 0:
		return 0
	}

	// Find the largest ms for which rate × ms < (amount + 1) × msPerHour.
	// That is ((amount + 1) × msPerHour − 1) / rate, computed in 128 bits.
	hi, lo := bits.Mul64(uint64(amount)+1, msPerHour)
	lo, borrow := bits.Sub64(lo, 1, 0)
	return divide128(hi-borrow, lo, uint64(rate))
}

// ParseUSD parses an amount in USD such as 12, 12.5, 0.000001 or "12.50 USD". Other currencies,
// signs, exponents and more than six decimals are errors with CodeInvalid.
func ParseUSD(field, text string) (micro int64, err error) {
	number, currency, _ := strings.Cut(strings.TrimSpace(text), " ")
	if currency == "" {
		number = strings.TrimSuffix(number, "USD")
	}

	currency = strings.TrimSpace(currency)
	if currency != "" && currency != "USD" {
		return 0, InvalidField(field, "unsupported currency %.20q in %.40q: amounts must be in USD", currency, text)
	}

	whole, frac, hasPoint := strings.Cut(number, ".")
	validFrac := !hasPoint || isDigits(frac)
	if !isDigits(whole) || !validFrac || len(frac) > usdDecimals {
		return 0, InvalidField(field, "must be a USD amount with up to 6 decimal places, e.g. 12.50 (got %.40q)", text)
	}

	padding := strings.Repeat("0", usdDecimals-len(frac))
	micro, err = strconv.ParseInt(whole+frac+padding, 10, 64)
	if err != nil || micro > MaxMoney {
		return 0, InvalidField(field, "must be at most %s (got %.40q)", words.Money(MaxMoney), text)
	}
	return micro, nil
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
