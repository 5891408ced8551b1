package containerd

import (
	"fmt"
	"regexp"
	"strings"

	"berth/model/process"
	"berth/runtime"
)

// maxExpansion limits the total number of bytes that references can insert. Values that refer to each other can grow
// exponentially.
const maxExpansion = 1 << 20

// envReference matches $NAME, ${NAME}, ${NAME:-text} and ${NAME:+text}, with an optional $ in front as an escape.
var envReference = regexp.MustCompile(`(\$?)\$(?:(\w+)|\{(\w+)(?::([-+])((?:[^{}]|\{\w+\})*))?\})`)

// expandEnv returns spec.Env with references such as $NAME expanded, but only in the variables that spec.ExpandEnv
// names. A reference resolves to the variable in spec.Env. If there is none, or the reference is circular, it resolves
// to the variable in base, the environment that spec.Env overrides. Inserted values are never expanded again.
//
// For example, if base has PATH=/bin, then PATH=/app:$PATH in spec.Env becomes PATH=/app:/bin.
func expandEnv(base []string, spec runtime.Spec) ([]string, error) {
	e := expansion{values: map[string]string{}, pending: map[string]string{}}
	for _, variable := range base {
		name, value, _ := strings.Cut(variable, "=")
		e.values[name] = value
	}

	for _, variable := range spec.Env {
		name, value, _ := strings.Cut(variable, "=")
		if spec.ExpandEnv[name] {
			e.pending[name] = value
		} else {
			e.values[name] = value
		}
	}

	env := make([]string, len(spec.Env))
	for i, variable := range spec.Env {
		name, _, _ := strings.Cut(variable, "=")
		value, _ := e.lookUp(name)
		if e.inserted > maxExpansion {
			return nil, fmt.Errorf("%w: environment variable %s expands to more than 1 MiB", runtime.ErrInvalid, name)
		}
		env[i] = name + "=" + value
	}
	return env, nil
}

// expansion holds the state of one call to expandEnv.
type expansion struct {
	values   map[string]string // variables that need no further expansion
	pending  map[string]string // variables that haven't been expanded yet
	inserted int               // the number of bytes inserted so far
}

// lookUp returns a variable's value, and expands it first if necessary.
func (e *expansion) lookUp(name string) (value string, isSet bool) {
	if text, pending := e.pending[name]; pending {
		// Removing the variable first makes a circular reference resolve to its base value.
		delete(e.pending, name)
		expanded := e.expand(name, text)
		e.values[name] = noEntryRemover.Replace(expanded)
	}

	value, isSet = e.values[name]
	return value, isSet
}

// noEntry is a placeholder for a reference to an empty search path, such as $PYTHONPATH in "/app:$PYTHONPATH". After
// expansion, it's removed along with its separator, because an empty entry would mean the working directory.
const noEntry = "\x00"

var noEntryRemover = strings.NewReplacer(":"+noEntry, "", noEntry+":", "", noEntry, "")

// expand replaces the references in text. owner is the name of the variable whose value contains text.
func (e *expansion) expand(owner, text string) string {
	return envReference.ReplaceAllStringFunc(text, func(reference string) string {
		return e.resolve(owner, reference)
	})
}

// resolve returns the text that replaces one match of envReference in the value of the variable owner.
func (e *expansion) resolve(owner, reference string) string {
	match := envReference.FindStringSubmatch(reference)
	escaped := match[1] != ""
	name := match[2] + match[3] // only one is set, depending on whether there are braces
	operator := match[4]        // "-" in ${NAME:-text}, "+" in ${NAME:+text}, and otherwise empty
	alternative := match[5]     // the text after the operator

	// Unlike a shell, leave a plain reference to an unset variable as it is, because it's more likely part of a
	// password or a pattern. The exception is a variable that extends itself, or a search path that extends another.
	value, isSet := e.lookUp(name)
	isPlainAndUnset := operator == "" && !isSet
	isExtension := name == owner || (process.IsSearchPath(name) && process.IsSearchPath(owner))
	if isPlainAndUnset && !isExtension {
		return reference
	}
	if escaped {
		return reference[1:] // $$NAME becomes $NAME
	}

	// As in a shell, "-" uses the alternative for an empty variable, and "+" uses it for any other.
	useAlternative := (operator == "-" && value == "") || (operator == "+" && value != "")
	if useAlternative {
		value = e.expand(owner, alternative)
	}

	e.inserted += len(value)
	if e.inserted > maxExpansion {
		return "" // expandEnv reports the error
	}

	// A reference with "+" needs no placeholder, because it brings its own separator, as in "/app${PATH:+:$PATH}".
	if value == "" && operator != "+" && process.IsSearchPath(name) {
		return noEntry
	}
	return value
}
