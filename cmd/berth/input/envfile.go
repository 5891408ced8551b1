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

// EnvFile holds the contents of a file of environment variables.
type EnvFile struct {
	Variables []EnvLine

	// HostVariables names this machine's environment variables whose values the file uses.
	HostVariables []string

	// Warnings describes values that were dropped or changed. A warning never quotes a value, which could be a
	// password.
	Warnings []string
}

// EnvLine is a variable and its location for messages, such as .env:3.
type EnvLine struct {
	process.EnvVar
	Place string
}

// An env file may come from a stranger's repository, so its size is limited.
const (
	// maxEnvFile limits the bytes in the file, and also the total bytes that its variable references insert.
	maxEnvFile = 1 << 20

	// maxValueLines limits how many lines a quoted value can span.
	maxValueLines = 1000

	// maxUnsetNames keeps a single statement from expanding exponentially. When lookUp reports a name as unset,
	// Compose's parser falls back on an earlier variable in the same statement, and lookUp never sees those bytes to
	// count them against maxEnvFile. So after this many unset names in a statement, lookUp reports the rest as set but
	// empty.
	maxUnsetNames = 12
)

// ReadEnvFile reads a .env file with Docker Compose's parser, which supports quotes, escapes, comments, "export" and
// multiline values. ${NAME}, or a line with only a name, takes its value from this machine's environment, or else from
// an earlier line.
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

	// Silence Compose's parser, which logs unset variables without their locations. EnvFile.Warnings reports them
	// instead.
	logrus.SetOutput(io.Discard)

	text := strings.TrimPrefix(string(content), "\uFEFF") // a byte order mark
	text = strings.ReplaceAll(text, "\r\n", "\n")
	lines := strings.Split(text, "\n")

	p := &envParser{env: env, earlier: map[string]string{}}
	for at := 0; at < len(lines); {
		place := fmt.Sprintf("%s:%d", name, at+1)
		end := min(len(lines), at+maxValueLines)
		count, err := p.readStatement(place, lines[at:end])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", place, err)
		}
		at += count
	}
	return &p.EnvFile, nil
}

// envParser feeds Compose's parser one statement at a time, because that parser reports neither the order of the
// variables nor their line numbers. A statement is one line, or several if a quoted value spans lines.
type envParser struct {
	env local.Env
	EnvFile
	earlier  map[string]string // the variables that the file has set so far
	inserted int               // total bytes that lookUp has returned
	unset    []string          // names in the current statement that lookUp didn't find
}

var lineNumber = regexp.MustCompile(`^line \d+: `)

// readStatement parses the first statement in lines, and returns how many lines it spans.
func (p *envParser) readStatement(place string, lines []string) (count int, err error) {
	text := ""
	for i, line := range lines {
		text += line + "\n"
		p.unset = nil
		values, err := dotenv.UnmarshalWithLookup(text, p.lookUp)
		switch {
		case err != nil && strings.Contains(err.Error(), "unterminated quoted value"):
			// The value continues on the next line.
			continue
		case err != nil && strings.Contains(err.Error(), "Invalid template"):
			// The parser's error would quote the value.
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

// withDefault matches references that allow for an unset variable, such as ${NAME:-default}, and captures the name.
var withDefault = regexp.MustCompile(`\$\{(\w+):?[-+]`)

// addWarnings warns about anything that the parser dropped when it turned a statement's text into values.
func (p *envParser) addWarnings(place, text string, values map[string]string) {
	hasDefault := map[string]bool{}
	for _, match := range withDefault.FindAllStringSubmatch(text, -1) {
		hasDefault[match[1]] = true
	}

	unset := slices.DeleteFunc(p.unset, func(name string) bool { return hasDefault[name] })
	names := strings.Join(slices.Sorted(maps.Keys(values)), ", ")
	parsed := strings.Join(slices.Collect(maps.Values(values)), " ")
	lostDollar := strings.Contains(parsed, "$") && strings.Count(parsed, "$$") < strings.Count(text, "$$")
	warn := func(format string, args ...any) {
		p.Warnings = append(p.Warnings, place+": "+fmt.Sprintf(format, args...))
	}

	switch {
	case len(unset) > 0 && len(values) == 0: // a line with only a name
		warn("%s isn't set on this machine, so it won't be passed to the container", unset[0])
	case len(unset) > 0:
		warn("%s refers to an unset $variable, which expands to nothing. %s", names, dollarAdvice)
	case lostDollar:
		warn("$$ in %s is read as a single $. %s", names, dollarAdvice)
	}
}

// lookUp returns the value of a variable that the file refers to. This machine's environment takes precedence.
func (p *envParser) lookUp(name string) (value string, isSet bool) {
	value, isSet = p.env.Lookup(name)
	if isSet && !slices.Contains(p.HostVariables, name) {
		p.HostVariables = append(p.HostVariables, name)
	}
	if !isSet {
		value, isSet = p.earlier[name]
	}

	if !isSet {
		p.unset = append(p.unset, name)
		pretendSet := len(p.unset) > maxUnsetNames // see maxUnsetNames for why
		return "", pretendSet
	}

	p.inserted += len(value)
	if p.inserted > maxEnvFile {
		return "", true // stop expanding; readStatement will report the error
	}
	return value, true
}
