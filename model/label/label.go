// Package label implements node labels and the selectors that runs use to match them.
package label

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Keys and values with a meaning for berth.
const (
	// Node is the key with which a selector names hosts. No label has this key.
	Node = "node"
	// Pool is the key of the label that puts a node into a pool.
	Pool = "pool"
	// Open is a special entry in a workspace's list of pools. A pool in such a list is closed to the workspaces that
	// don't list it, and Open means all nodes that are in no closed pool. No pool has this name.
	Open = "open"
)

const (
	// MaxLabels is the largest number of labels of a node, and of pools of a workspace.
	MaxLabels = 32
	// MaxSelector is the length in bytes of the longest selector.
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
		return fmt.Errorf("invalid label key %.70q: use 1 to 63 lowercase letters and digits, optionally separated by . _ - or /", key)
	}
	return nil
}

func validateValue(key, value string) error {
	if !valuePattern.MatchString(value) {
		return fmt.Errorf("invalid value %.70q for label %s: use 1 to 63 letters and digits, optionally separated by . _ or -", value, key)
	}
	return nil
}

// ValidatePool checks the name of a pool, or Open.
func ValidatePool(name string) error {
	if lower := strings.ToLower(name); lower != name && valuePattern.MatchString(name) {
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

	switch pool := labels[Pool]; pool {
	case "":
		return nil
	case Open:
		return fmt.Errorf("pool name %q is reserved for nodes that every workspace can use. "+
			"Choose a different name, or remove the %s label", Open, Pool)
	default:
		return ValidatePool(pool)
	}
}

// Format returns labels in the order of their keys, such as "pool=teaching,rack=3".
func Format(labels map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
	}
	return strings.Join(pairs, ",")
}

// Term is a condition for one label of a node.
type Term struct {
	Key       string
	IsNegated bool     // the label must be missing, or have none of the values
	Values    []string // alternatives
}

// Selector chooses the nodes that meet all terms.
type Selector []Term

// Parse reads a selector, such as "pool=teaching,exams,rack!=3". A word without "=" is another value of the term before
// it, or at the beginning the name of a node. Terms with the same key and operator are joined. The empty text selects
// all nodes.
func Parse(text string) (s Selector, err error) {
	if text == "" {
		return nil, nil
	}
	if len(text) > MaxSelector {
		return nil, fmt.Errorf("too long (%d bytes, max %d)", len(text), MaxSelector)
	}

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
			return nil, fmt.Errorf("invalid selector %.70q: expected KEY=VALUE, KEY!=VALUE or node names, e.g. pool=teaching or gpu-1,gpu-2", word)
		}

		at := slices.IndexFunc(s, func(t Term) bool { return t.Key == strings.ToLower(key) && t.IsNegated == negated })
		if at < 0 {
			at, s = len(s), append(s, Term{Key: strings.ToLower(key), IsNegated: negated})
		}
		s[at].Values = append(s[at].Values, value)
	}
	return s, nil
}

// isInvalidCharacter reports whether r is allowed neither in labels nor in the names of nodes.
func isInvalidCharacter(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("._-/", r)
}

// ValueOf returns the value that a node has for a key of a selector; empty: none.
func ValueOf(key, node string, labels map[string]string) string {
	if key == Node {
		return node
	}
	return labels[key]
}

// Matches reports whether the node with a name and labels meets all terms. The case of letters makes no difference.
func (s Selector) Matches(node string, labels map[string]string) bool {
	for _, t := range s {
		has := ValueOf(t.Key, node, labels)
		if slices.ContainsFunc(t.Values, func(value string) bool { return strings.EqualFold(value, has) }) == t.IsNegated {
			return false
		}
	}
	return true
}

// Join returns a selector with the terms of two selectors. first may be empty.
func Join(first, second string) string {
	if first == "" {
		return second
	}
	// If second begins with the name of a node, Parse would read that name as another value of the last term of first.
	if word, _, _ := strings.Cut(second, ","); !strings.Contains(word, "=") {
		second = Node + "=" + second
	}
	return first + "," + second
}
