package model

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ArrayLayout is a parsed ArraySpec. It lists the tasks that an array job expands into, which are defined by indexes
// (such as 1,3,7), a sweep (lists of parameter values, such as lr=0.1,0.2), or both. With both, there is one task for
// each index and each combination of sweep values.
//
// Each task has a number, which is the suffix of its name, and a position, which is its 0-based place in the array.
// With the indexes 1,3,7, the task at position 2 has the number 7. With a sweep, number and position are the same.
type ArrayLayout struct {
	Size      int // number of tasks
	MaxActive int // limit on tasks that are queued or on a node
	indexes   []int
	sweep     []SweepParameter
}

var (
	indexRange = regexp.MustCompile(`^(\d{1,9})(?:-(\d{1,9})(?::(\d{1,9}))?)?$`) // FIRST[-LAST[:STEP]]
	sweepName  = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_.-]{0,62}$`)
)

func tooManyTasksError() error {
	return InvalidField("job_array", "too many tasks (max %d)", MaxArraySize).
		Advise("Split the work into several arrays")
}

// Layout parses and validates the spec.
func (s *ArraySpec) Layout() (*ArrayLayout, error) {
	const field = "job_array.indexes"
	if err := validateName(field, s.Indexes, MaxText); err != nil {
		return nil, err
	}
	if err := validateSweep(s.Sweep); err != nil {
		return nil, err
	}

	l := &ArrayLayout{Size: 1, MaxActive: MaxArraySize, sweep: s.Sweep}
	list, limit, hasLimit := strings.Cut(s.Indexes, "%")
	if hasLimit {
		maxActive, err := strconv.Atoi(limit)
		if err != nil || maxActive < 1 {
			return nil, InvalidField(field,
				"invalid concurrency limit in %.40q: expected a positive number after %%, e.g. 0-99%%10", s.Indexes)
		}
		l.MaxActive = maxActive
	}

	// Indexes are optional if there is a sweep.
	if list != "" || len(s.Sweep) == 0 {
		indexes, err := parseIndexes(field, list)
		if err != nil {
			return nil, err
		}
		l.indexes = indexes
		l.Size = len(indexes)
	}

	for _, p := range s.Sweep {
		l.Size *= len(p.Values)
		if l.Size > MaxArraySize {
			return nil, tooManyTasksError()
		}
	}
	return l, nil
}

// parseIndexes expands a list such as 1,3,10-20:5 into sorted numbers, without duplicates.
func parseIndexes(field, list string) (indexes []int, err error) {
	for item := range strings.SplitSeq(list, ",") {
		m := indexRange.FindStringSubmatch(item)
		if m == nil {
			return nil, InvalidField(field,
				"invalid index %.40q: expected numbers or ranges, e.g. 0-99, 1,3,7 or 0-20:5", item)
		}

		// Atoi can't fail, because the pattern only matches short numbers.
		first, _ := strconv.Atoi(m[1])
		last, _ := strconv.Atoi(cmp.Or(m[2], m[1]))
		step, _ := strconv.Atoi(cmp.Or(m[3], "1"))
		switch {
		case last < first || step == 0:
			return nil, InvalidField(field, "invalid range %q: must be ascending, with a step of at least 1", item)
		case last > MaxArrayIndex:
			return nil, InvalidField(field, "%q exceeds the maximum index (%d)", item, MaxArrayIndex)
		case len(indexes)+(last-first)/step >= MaxArraySize:
			return nil, tooManyTasksError()
		}

		for index := first; index <= last; index += step {
			indexes = append(indexes, index)
		}
	}

	slices.Sort(indexes)
	return slices.Compact(indexes), nil
}

func validateSweep(sweep []SweepParameter) error {
	const field = "job_array.sweep"
	if err := validateCount(field, len(sweep), MaxSweepNames); err != nil {
		return err
	}

	for i, p := range sweep {
		// Different names, such as a.b and a-b, count as duplicates if they map to the same environment variable.
		sameVariable := func(other SweepParameter) bool { return SweepVariable(other.Name) == SweepVariable(p.Name) }
		switch {
		case !sweepName.MatchString(p.Name):
			return InvalidField(field,
				"invalid parameter name %.40q: must start with a letter and contain only letters, digits, '_', '.' and '-'",
				p.Name)
		case p.Name == indexParameter:
			return InvalidField(field, "{index} is reserved for the task index")
		case slices.ContainsFunc(sweep[:i], sameVariable):
			return InvalidField(field, "duplicate parameter %s", p.Name).
				Advise("Combine the parameter's values into one list")
		case len(p.Values) == 0:
			return InvalidField(field, "parameter %s has no values", p.Name)
		}

		for _, value := range p.Values {
			if err := validateName(field+"."+p.Name, value, MaxSweepValue); err != nil {
				return err
			}
		}
	}

	if size := sweepSize(sweep); size > maxSweepSize {
		return InvalidField(field, "values are too large (%d bytes, max %d)", size, maxSweepSize)
	}
	return nil
}

// sweepSize returns the total size of the sweep's values in bytes, counting one extra byte per value.
func sweepSize(sweep []SweepParameter) (n int) {
	for _, p := range sweep {
		for _, value := range p.Values {
			n += len(value) + 1
		}
	}
	return n
}

// Number returns the number that ends the name of the task at the given position.
func (l *ArrayLayout) Number(position int) int {
	if len(l.sweep) > 0 {
		return position
	}
	return l.indexes[position]
}

// Position returns the position of the task with the given name or ID.
func (l *ArrayLayout) Position(ref string) (position int, exists bool) {
	_, number, ok := SplitTaskRef(ref)
	if !ok {
		return number, false
	}
	if len(l.sweep) > 0 {
		return number, number < l.Size
	}
	return slices.BinarySearch(l.indexes, number)
}

// Values returns the placeholder values for the task at the given position. From one task to the next, the index
// varies fastest, followed by the sweep's last parameter.
func (l *ArrayLayout) Values(position int) map[string]string {
	// If the array has no indexes, {index} is the position.
	values := map[string]string{indexParameter: strconv.Itoa(position)}

	// Treat position as a mixed-radix number, with one digit for the index and one for each parameter.
	if n := len(l.indexes); n > 0 {
		values[indexParameter] = strconv.Itoa(l.indexes[position%n])
		position /= n
	}
	for _, p := range slices.Backward(l.sweep) {
		values[p.Name] = p.Values[position%len(p.Values)]
		position /= len(p.Values)
	}
	return values
}

// Layout returns the layout of a stored array.
func (a *Array) Layout() *ArrayLayout {
	l, _ := a.ArraySpec.Layout() // The spec was validated before it was stored.
	return l
}
