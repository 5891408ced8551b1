package client

import (
	"bytes"
	"errors"
	"regexp"
)

// secretMarkField matches the path of process.EnvVar.Secret in a request.
var secretMarkField = regexp.MustCompile(`(^|\.)env\[\d+\]\.secret$`)

// rejectsSecretMarks reports whether err comes from a berthd that knows everything in a request, except that
// environment variables can be marked as secret. That's a server that hasn't had its turn in a rolling upgrade. Its
// cluster can't seal variables yet, so nothing is lost by sending them without the marks.
func rejectsSecretMarks(err error) bool {
	unknown, ok := errors.AsType[*UnknownError](err)
	if !ok {
		return false
	}

	for _, field := range unknown.Fields {
		if !secretMarkField.MatchString(field) {
			return false
		}
	}
	return len(unknown.Fields) > 0
}

// withoutSecretMarks removes the marks from an encoded request. It can't damage a string, whose quotes are escaped.
func withoutSecretMarks(body []byte) []byte {
	return bytes.ReplaceAll(body, []byte(`,"secret":true`), nil)
}
