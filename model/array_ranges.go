package model

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// WithoutRanges returns a copy of the spec in which ranges among the sweep (parameter) values, such as 1..5, are
// expanded into individual numbers. It returns nil if s is nil.
func (s *ArraySpec) WithoutRanges() (*ArraySpec, error) {
	if s == nil {
		return nil, nil
	}
	if err := validateCount("job_array.sweep", len(s.Sweep), MaxSweepNames); err != nil {
		return nil, err
	}

	expanded := &ArraySpec{Indexes: s.Indexes}
	for _, p := range s.Sweep {
		values, err := expandRanges(p.Values)
		if err != nil {
			return nil, err
		}
		expanded.Sweep = append(expanded.Sweep, SweepParameter{Name: p.Name, Values: values})
	}
	return expanded, nil
}

// numberRange matches FIRST..LAST and FIRST..LAST:STEP.
var numberRange = regexp.MustCompile(`^(-?\.?\d[\d.eE+-]*?)\.\.([\d.eE+-]+)(?::(.*))?$`)

// expandRanges replaces each range in values with its numbers. Ranges include their upper bound.
func expandRanges(values []string) (expanded []string, err error) {
	for _, value := range values {
		m := numberRange.FindStringSubmatch(value)
		if m == nil {
			expanded = append(expanded, value)
			continue
		}

		numbers, ok := expandNumberRange(m[1], m[2], m[3])
		if !ok {
			return nil, InvalidField("job_array.sweep",
				"invalid range %.40q: must expand to between 1 and %d values", value, MaxArraySize).
				Advise("Use integers (1..5), a step (0..1:0.25) or a factor (1e-5..1e-2:x10)")
		}

		expanded = append(expanded, numbers...)
		if len(expanded) > MaxArraySize {
			return nil, tooManyTasksError()
		}
	}
	return expanded, nil
}

// expandNumberRange expands the range FIRST..LAST:STEP, where a step such as x10 multiplies instead of adding. It uses
// exact fractions, so that three steps of 0.1 give 0.3. ok is false if the range is invalid, empty or too long.
func expandNumberRange(firstText, lastText, stepText string) (numbers []string, ok bool) {
	current := parseRangeDecimal(firstText)
	last := parseRangeDecimal(lastText)
	if current == nil || last == nil {
		return nil, false
	}

	// The step may be omitted between integers.
	if stepText == "" && current.IsInt() && last.IsInt() {
		stepText = "1"
	}
	stepText, multiply := strings.CutPrefix(stepText, "x")
	step := parseRangeDecimal(stepText)
	if step == nil {
		return nil, false
	}

	// A leading zero, as in 00..15, pads all numbers to the same width.
	width := 0
	if len(firstText) > 1 && firstText[0] == '0' && !strings.ContainsAny(firstText, ".eE") {
		width = len(firstText)
	}

	for current.Cmp(last) <= 0 {
		decimals, _ := current.FloatPrec()
		text := fmt.Sprintf("%0*s", width, current.FloatString(decimals))
		numbers = append(numbers, text)
		if len(numbers) > MaxArraySize || decimals > maxDecimals {
			return nil, false
		}

		previous := new(big.Rat).Set(current)
		if multiply {
			current.Mul(current, step)
		} else {
			current.Add(current, step)
		}

		if current.Cmp(previous) <= 0 {
			return nil, false // The range would never reach its end.
		}
	}
	return numbers, len(numbers) > 0
}

// maxDecimals limits the number of decimal places in a range's values.
const maxDecimals = 100

var decimalForm = regexp.MustCompile(`^-?[\d.]{1,30}([eE][+-]?\d\d?)?$`)

// parseRangeDecimal parses a number such as 0.5 or 1e-3. It returns nil if text isn't one.
func parseRangeDecimal(text string) *big.Rat {
	// Reject a leading dot, so that the typo 0...5 isn't read as a range from 0 to .5.
	if !decimalForm.MatchString(text) || strings.HasPrefix(text, ".") {
		return nil
	}
	n, _ := new(big.Rat).SetString(text)
	return n
}
