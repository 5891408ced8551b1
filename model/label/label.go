// Package label implements node labels, such as rack=3, and the selectors that workloads use to choose their nodes.
package label

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Keys and values that have a special meaning to berth.
const (
	// Node is the key that a selector uses to match nodes by name. It can't be used as a label key.
	Node = "node"
	// Pool is the key of the label that puts a node in a pool, a named group of nodes that can be assigned to
	// workspaces.
	Pool = "pool"
	// Open is a special entry in a workspace's list of pools. Once a pool is assigned to any workspace, it's off limits
	// to the others. Open stands for all the nodes outside such pools, so no real pool can have this name.
	Open = "open"
)

const (
	// MaxLabels is the maximum number of labels on a node, and of pools in a workspace's list.
	MaxLabels = 32
	// MaxSelector is the maximum length of a selector, in bytes.
	MaxSelector = 1024
)

var (
	keyPattern   = regexp.MustCompile(`^[a-z0-9]([a-z0-9._/-]{0,61}[a-z0-9])?$`)
	valuePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$`)
)

// ValidateKey checks the key of a label.
func ValidateKey(key string) error {
	switch {
	case key == Node:
		return fmt.Errorf("label key %q is reserved for the node name", Node)
	case !keyPattern.MatchString(key):
		return fmt.Errorf(
			"invalid label key %.70q: use 1 to 63 lowercase letters and digits, optionally separated by . _ - or /", key)
	}
	return nil
}

func validateValue(key, value string) error {
	if !valuePattern.MatchString(value) {
		return fmt.Errorf(
			"invalid value %.70q for label %s: use 1 to 63 letters and digits, optionally separated by . _ or -",
			value, key)
	}
	return nil
}

// ValidatePool checks a pool name. It also accepts Open.
func ValidatePool(name string) error {
	lower := strings.ToLower(name)
	if lower != name && valuePattern.MatchString(name) {
		return fmt.Errorf("pool names must be lowercase (did you mean %s?)", lower)
	}
	return validateValue(Pool, name)
}

// Validate checks the labels of a node.
func Validate(labels map[string]string) error {
	if len(labels) > MaxLabels {
		return fmt.Errorf("too many labels (%d, max %d)", len(labels), MaxLabels)
	}

	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if err := ValidateKey(key); err != nil {
			return err
		}
		if err := validateValue(key, labels[key]); err != nil {
			return err
		}
	}

	pool := labels[Pool]
	switch pool {
	case "":
		return nil
	case Open:
		return fmt.Errorf("pool name %q is reserved for nodes that every workspace can use. "+
			"Choose a different name, or remove the %s label", Open, Pool)
	default:
		return ValidatePool(pool)
	}
}

// Format formats labels sorted by key, such as "pool=teaching,rack=3".
func Format(labels map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
	}
	return strings.Join(pairs, ",")
}

// Term is a condition on one of a node's labels.
type Term struct {
	Key       string
	IsNegated bool     // if set, the label must be missing or match none of Values
	Values    []string // the label must match one of these
}

// Selector matches the nodes that satisfy all of its terms.
type Selector []Term

// Parse parses a selector, such as "pool=teaching,exams,rack!=3". A word without "=" is another value for the previous
// term or, at the start of the selector, a node name. Terms with the same key and operator are merged. An empty
// selector matches every node.
func Parse(text string) (s Selector, err error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > MaxSelector {
		return nil, fmt.Errorf("too long (%d bytes, max %d)", len(text), MaxSelector)
	}

	// key and negated carry over to the following words until one of them has its own key.
	key := Node
	negated := false
	for word := range strings.SplitSeq(text, ",") {
		value := word
		if before, after, found := strings.Cut(word, "="); found {
			key, negated = strings.CutSuffix(before, "!")
			key = strings.TrimSpace(key)
			value = after
		}

		value = strings.TrimSpace(value)
		if key == "" || value == "" || strings.ContainsFunc(key+value, isInvalidCharacter) {
			return nil, fmt.Errorf(
				"invalid selector %.70q: expected KEY=VALUE, KEY!=VALUE or node names, e.g. pool=teaching or gpu-1,gpu-2",
				word)
		}

		lowerKey := strings.ToLower(key)
		i := slices.IndexFunc(s, func(t Term) bool { return t.Key == lowerKey && t.IsNegated == negated })
		if i < 0 {
			i = len(s)
			s = append(s, Term{Key: lowerKey, IsNegated: negated})
		}
		s[i].Values = append(s[i].Values, value)
	}
	return s, nil
}

// isInvalidCharacter reports whether r can't appear in either a label or a node name.
func isInvalidCharacter(r rune) bool {
	letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
	digit := '0' <= r && r <= '9'
	return !letter && !digit && !strings.ContainsRune("._-/", r)
}

// ValueOf returns a node's value for a selector key, or "" if it has none.
func ValueOf(key, nodeName string, labels map[string]string) string {
	if key == Node {
		return nodeName
	}
	return labels[key]
}

// Matches reports whether a node with the given name and labels satisfies every term. Values are case-insensitive.
func (s Selector) Matches(node string, labels map[string]string) bool {
	for _, t := range s {
		actual := ValueOf(t.Key, node, labels)
		listed := slices.ContainsFunc(t.Values, func(value string) bool { return strings.EqualFold(value, actual) })
		mustBeListed := !t.IsNegated
		if listed != mustBeListed {
			return false
		}
	}
	return true
}

// Join combines the terms of two selectors into one. first may be empty.
func Join(first, second string) string {
	if first == "" {
		return second
	}

	// If second starts with a node name, Parse would take that name as another value for the last term of first.
	word, _, _ := strings.Cut(second, ",")
	if !strings.Contains(word, "=") {
		second = Node + "=" + second
	}
	return first + "," + second
}
