package model

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// WithoutRanges returns the spec in which the values of the sweep that are ranges, such as 1..5, are replaced by their
// numbers. s may be nil.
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

// expandRanges replaces each range by its numbers, of which the last may be LAST.
func expandRanges(values []string) (all []string, err error) {
	for _, value := range values {
		m := numberRange.FindStringSubmatch(value)
		if m == nil {
			all = append(all, value)
			continue
		}

		numbers, ok := numbersOfRange(m[1], m[2], m[3])
		if !ok {
			return nil, InvalidField("job_array.sweep", "invalid range %.40q: must expand to between 1 and %d values", value, MaxArraySize).
				Advise("Use integers (1..5), a step (0..1:0.25) or a factor (1e-5..1e-2:x10)")
		}
		if all = append(all, numbers...); len(all) > MaxArraySize {
			return nil, tooLargeError()
		}
	}
	return all, nil
}

// numbersOfRange computes with exact fractions, so that three steps of 0.1 give 0.3.
func numbersOfRange(firstText, lastText, stepText string) (numbers []string, ok bool) {
	stepText, isFactor := strings.CutPrefix(stepText, "x")
	n := decimal(firstText)
	last := decimal(lastText)
	step := decimal(stepText)
	if n != nil && last != nil && n.IsInt() && last.IsInt() && stepText == "" && !isFactor {
		step = big.NewRat(1, 1)
	}
	if n == nil || last == nil || step == nil {
		return nil, false
	}

	width := 0
	if len(firstText) > 1 && firstText[0] == '0' && !strings.ContainsAny(firstText, ".eE") { // as in 00..15
		width = len(firstText)
	}

	for n.Cmp(last) <= 0 {
		digits, _ := n.FloatPrec()
		if numbers = append(numbers, fmt.Sprintf("%0*s", width, n.FloatString(digits))); len(numbers) > MaxArraySize || digits > maxDecimals {
			return nil, false
		}

		before := new(big.Rat).Set(n)
		if isFactor {
			n.Mul(n, step)
		} else {
			n.Add(n, step)
		}

		if n.Cmp(before) <= 0 {
			return nil, false
		}
	}
	return numbers, len(numbers) > 0
}

// maxDecimals limits the digits after the point in the numbers of a range.
const maxDecimals = 100

var decimalForm = regexp.MustCompile(`^-?[\d.]{1,30}([eE][+-]?\d\d?)?$`)

// decimal returns nil if a text is no number such as 0.5 or 1e-3.
func decimal(text string) *big.Rat {
	if !decimalForm.MatchString(text) || strings.HasPrefix(text, ".") { // as in 0...5
		return nil
	}
	n, _ := new(big.Rat).SetString(text)
	return n
}
