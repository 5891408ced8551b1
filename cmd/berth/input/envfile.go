package input

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/sirupsen/logrus"

	"berth/cmd/berth/local"
	"berth/internal/words"
	"berth/model/process"
)

// EnvFile is the content of a file with environment variables.
type EnvFile struct {
	Variables []EnvLine
	OfHost    []string // names of the variables of this machine whose values the file uses
	Warnings  []string // about values that are lost or changed; without any part of a value, which may be a password
}

// EnvLine is a variable with its place for messages, such as .env:3.
type EnvLine struct {
	process.EnvVar
	Place string
}

// Limits of a file with variables, which may come from a stranger's repository.
const (
	maxEnvFile    = 1 << 20 // bytes of the file, and bytes that all references to variables insert together
	maxValueLines = 1000
	// maxUnsetNames limits how many names of a statement lookUp reports as unset; further names count as set and empty.
	// The parser itself replaces an unset name by an earlier variable of the same statement, and lookUp can't count
	// these bytes against maxEnvFile. Without this limit, the values of one line could grow exponentially.
	maxUnsetNames = 12
)

// ReadEnvFile reads a file as Docker Compose reads .env, with the parser of Compose: quotes, escapes, comments, the word
// export, and values of several lines. ${NAME}, and a line with only a name, take the value of this machine, or else
// the value of an earlier line.
func ReadEnvFile(env local.Env, name string, file io.Reader) (*EnvFile, error) {
	content, err := io.ReadAll(io.LimitReader(file, maxEnvFile+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", name, err)
	case len(content) > maxEnvFile:
		return nil, fmt.Errorf("%s is too large for an env file (max %s)", name, words.Bytes(maxEnvFile))
	case !utf8.Valid(content):
		return nil, fmt.Errorf("%s must be UTF-8 encoded", name)
	}

	logrus.SetOutput(io.Discard) // the parser logs unset variables without their places; the result has the places
	lines := strings.Split(strings.ReplaceAll(strings.TrimPrefix(string(content), "\uFEFF"), "\r\n", "\n"), "\n")
	p := &envParser{env: env, earlier: map[string]string{}}
	for at := 0; at < len(lines); {
		place := fmt.Sprintf("%s:%d", name, at+1)
		count, err := p.readStatement(place, lines[at:min(len(lines), at+maxValueLines)])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", place, err)
		}
		at += count
	}
	return &p.EnvFile, nil
}

// envParser gives the parser of Compose one statement at a time, because this parser returns neither the order nor the
// lines of the variables.
type envParser struct {
	env local.Env
	EnvFile
	earlier  map[string]string
	inserted int      // bytes of the values that lookUp has returned
	unset    []string // names in the present statement that lookUp hasn't found
}

var lineNumber = regexp.MustCompile(`^line \d+: `)

// readStatement reads the first statement of lines, and returns the number of its lines.
func (p *envParser) readStatement(place string, lines []string) (count int, err error) {
	text := ""
	for i, line := range lines {
		text += line + "\n"
		p.unset = nil
		values, err := dotenv.UnmarshalWithLookup(text, p.lookUp)
		switch {
		case err != nil && strings.Contains(err.Error(), "unterminated quoted value"):
			continue
		case err != nil && strings.Contains(err.Error(), "Invalid template"): // the error has the value
			return 0, errors.New("invalid ${...} reference in value. " + dollarAdvice)
		case err != nil:
			return 0, errors.New(lineNumber.ReplaceAllString(err.Error(), ""))
		case p.inserted > maxEnvFile:
			return 0, fmt.Errorf("variable references expand to more than %s", words.Bytes(maxEnvFile))
		}

		for _, name := range slices.Sorted(maps.Keys(values)) {
			p.earlier[name] = values[name]
			p.Variables = append(p.Variables, EnvLine{process.EnvVar{Name: name, Value: values[name]}, place})
		}

		p.addWarnings(place, text, values)
		return i + 1, nil
	}
	return 0, errors.New("missing closing quote")
}

const dollarAdvice = "To keep a literal $, put the value in single quotes"

// withDefault matches the references that expect a variable to be unset, such as ${NAME:-default}.
var withDefault = regexp.MustCompile(`\$\{(\w+):?[-+]`)

// addWarnings says what the parser has left out of the statement text, whose result is values.
func (p *envParser) addWarnings(place, text string, values map[string]string) {
	hasDefault := map[string]bool{}
	for _, match := range withDefault.FindAllStringSubmatch(text, -1) {
		hasDefault[match[1]] = true
	}

	unset := slices.DeleteFunc(p.unset, func(name string) bool { return hasDefault[name] })
	names := strings.Join(slices.Sorted(maps.Keys(values)), ", ")
	result := strings.Join(slices.Collect(maps.Values(values)), " ")
	warn := func(format string, args ...any) {
		p.Warnings = append(p.Warnings, place+": "+fmt.Sprintf(format, args...))
	}

	switch {
	case len(unset) > 0 && len(values) == 0:
		warn("%s isn't set on this machine, so it won't be passed to the container", unset[0])
	case len(unset) > 0:
		warn("%s refers to an unset $variable, which expands to nothing. %s", names, dollarAdvice)
	case strings.Contains(result, "$") && strings.Count(result, "$$") < strings.Count(text, "$$"):
		warn("$$ in %s is read as a single $. %s", names, dollarAdvice)
	}
}

// lookUp returns the value of a variable that the file refers to.
func (p *envParser) lookUp(name string) (value string, isSet bool) {
	value, isSet = p.env.Lookup(name)
	if !isSet {
		value, isSet = p.earlier[name]
	} else if !slices.Contains(p.OfHost, name) {
		p.OfHost = append(p.OfHost, name)
	}

	if !isSet {
		p.unset = append(p.unset, name)
		return "", len(p.unset) > maxUnsetNames
	}

	p.inserted += len(value)
	if p.inserted > maxEnvFile {
		return "", true // readStatement returns an error
	}
	return value, true
}
