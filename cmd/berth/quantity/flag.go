package quantity

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"berth/internal/words"
	"berth/model"
	"berth/model/label"
)

// flagValue implements pflag.Value for all of this package's flags.
type flagValue struct {
	set     func(text string) error
	kind    string   // what the help calls the value, such as "size"
	initial string   // the default that the help shows
	words   []string // the allowed values, if there is a fixed list
}

func (f flagValue) Set(text string) error { return f.set(text) }
func (f flagValue) String() string        { return f.initial }
func (f flagValue) Type() string          { return f.kind }

// Words returns the values to offer for shell completion.
func (f flagValue) Words() []string { return f.words }

// pointerFlag returns a flag value that sets *target. Without the flag, *target stays nil, which means "not set": a
// file, a template or a default can then supply the value.
func pointerFlag[T any](target **T, kind string, parse func(string) (T, error), words ...string) pflag.Value {
	return flagValue{
		kind:  kind,
		words: words,
		set: func(text string) error {
			value, err := parse(text)
			if err != nil {
				return err
			}
			*target = &value
			return nil
		},
	}
}

// ListFlag returns a flag value that appends to a list each time the flag is given.
func ListFlag[T any](items *[]T, parse func(string) ([]T, error)) pflag.Value {
	return flagValue{
		kind: "strings",
		set: func(text string) error {
			parsed, err := parse(text)
			*items = append(*items, parsed...)
			return err
		},
	}
}

// DurationFlag returns a flag value for a duration such as 90s, 8h or 7d. Like all targets of type **T in this file,
// *span stays nil if the flag isn't given.
func DurationFlag(span **time.Duration) pflag.Value {
	return pointerFlag(span, "duration", ParseDuration)
}

// TextFlag returns a flag value for a string. If any words are given, the value must be one of them.
func TextFlag[T ~string](text **T, words ...string) pflag.Value {
	return pointerFlag(text, "string", func(text string) (T, error) { return parseWord[T](text, words) }, words...)
}

// SelectorFlag returns a flag value for a node selector. Repeating the flag adds more terms.
func SelectorFlag(selector **string) pflag.Value {
	return pointerFlag(selector, "selector", func(text string) (string, error) {
		text = label.Join(model.TextOf(*selector), text)
		_, err := label.Parse(text)
		return text, err
	})
}

// parseWord returns the word that matches text, ignoring case. If there are no words, any text is accepted.
func parseWord[T ~string](text string, words []string) (T, error) {
	if len(words) == 0 {
		return T(text), nil
	}
	for _, word := range words {
		if strings.EqualFold(word, text) {
			return T(word), nil
		}
	}
	return "", fmt.Errorf("invalid value %q (expected one of: %s)", text, strings.Join(words, ", "))
}

// WordFlag is like TextFlag, but for a plain string with a default.
func WordFlag[T ~string](word *T, words ...string) pflag.Value {
	return flagValue{
		kind:    "string",
		initial: string(*word),
		words:   words,
		set: func(text string) (err error) {
			*word, err = parseWord[T](text, words)
			return err
		},
	}
}

// BoolFlag returns a flag value for true or false.
func BoolFlag(value **bool) pflag.Value { return pointerFlag(value, "bool", strconv.ParseBool) }

// unit parses and formats numbers in one unit, such as MiB.
type unit struct {
	kind   string
	parse  func(string) (int64, error)
	format func(int64) string
}

// units maps the name of each unit, as used in model.Option.Unit, to its syntax. The empty name is for plain integers.
var units = map[string]unit{
	"seconds": {"duration", parseSeconds, words.Seconds},
	"MiB":     {"size", parseSize, words.FlagSize},
	"cores":   {"cores", parseCores, words.Milli},
	"percent": {"percent", parseGPUFraction, func(milli int64) string { return strconv.FormatInt(milli/10, 10) + "%" }},
	"":        {"int", func(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) }, words.Number},
}

// NumberFlag returns a flag value for a number. unit is "seconds", "MiB", "cores", "percent", or "" for a plain
// integer. Each of zeroWords, such as "off", is accepted as 0.
func NumberFlag[T int | int64](number **T, unit string, zeroWords ...string) pflag.Value {
	u := units[unit]
	return pointerFlag(number, u.kind, func(text string) (T, error) {
		if text != "" && slices.Contains(zeroWords, text) {
			return 0, nil
		}
		n, err := u.parse(text)
		return T(n), err
	})
}

// FormatNumber formats a number the way people write it. It takes the same units as NumberFlag.
func FormatNumber(n int64, unit string) string { return units[unit].format(n) }

// LimitFlag returns a flag value for a limit, or "none". If the flag isn't given, target stays unset.
func LimitFlag(l *model.Limit, target *model.Optional[int64]) pflag.Value {
	switch {
	case l.IsMoney():
		return MoneyLimitFlag(target)
	case l.IsTime():
		return limitFlag("duration|none", refuseZero(parseSeconds), target)
	}
	return limitFlag("number|none", parseCount, target)
}

// refuseZero wraps a parser to reject 0. As a limit, 0 is ambiguous: it could mean "allow nothing" or "no limit".
func refuseZero(parse func(string) (int64, error)) func(string) (int64, error) {
	return func(text string) (int64, error) {
		n, err := parse(text)
		if err != nil {
			return 0, err
		}
		if n == 0 {
			return 0, errors.New(`must be greater than 0 (use "none" for no limit)`)
		}
		return n, nil
	}
}

// CountLimitFlag returns a flag value for a number above 0, or "none", which is stored as 0.
func CountLimitFlag(number **int) pflag.Value {
	return pointerFlag(number, "number|none", func(text string) (int, error) {
		if text == model.NoLimit {
			return 0, nil
		}
		n, err := refuseZero(parseCount)(text)
		return int(n), err
	})
}

// MoneyLimitFlag is like LimitFlag, but for an amount in USD.
func MoneyLimitFlag(target *model.Optional[int64]) pflag.Value {
	return limitFlag("usd|none", ParseUSD, target)
}

// limitFlag returns a flag value that accepts "none" or anything that parse accepts. For "none", target is marked as
// set but has no value, which removes the limit.
func limitFlag(kind string, parse func(string) (int64, error), target *model.Optional[int64]) pflag.Value {
	return flagValue{
		kind: kind,
		set: func(text string) error {
			*target = model.Optional[int64]{Set: true}
			if text == model.NoLimit {
				return nil
			}
			n, err := parse(text)
			target.Value = &n
			return err
		},
	}
}
