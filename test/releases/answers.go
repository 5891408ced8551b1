package releases

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"berth/test/support/hosts"
)

// Client is the program berth of some version, connected to the berthd of a host.
type Client struct {
	Bin  string // folder of the program
	Host *hosts.Host
	Key  string   // an API key, or empty to act as root
	Env  []string // more environment variables, as NAME=VALUE
}

// Run runs berth and returns its output. The arguments are the words of line, and then more.
func (c Client) Run(ctx context.Context, stdin, line string, more ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(c.Bin, "berth"), append(strings.Fields(line), more...)...)
	cmd.Env = append(os.Environ(), "BERTH_SOCKET="+c.Host.Socket(), "BERTH_TOKEN="+c.Key)
	cmd.Env = append(cmd.Env, c.Env...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("berth %s: %w: %s", line, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// Answer is what berth prints for a command that changes nothing.
type Answer struct {
	Command     string `json:"command"`
	NotRestored bool   `json:"not_restored,omitempty"` // a restored snapshot lacks the answer: files of nodes, and join tokens
	Grows       bool   `json:"grows,omitempty"`        // the answer is a list that gets more items by itself
	Values      []any  `json:"values"`                 // the JSON values of the output, or its text
}

// Ask returns the present answers to the commands of earlier answers.
func (c Client) Ask(ctx context.Context, earlier []Answer) ([]Answer, error) {
	answers := slices.Clone(earlier)
	for i := range answers {
		out, err := c.Run(ctx, "", answers[i].Command)
		if err != nil {
			return nil, err
		}
		answers[i].Values = parseOutput(out)
	}
	return answers, nil
}

func parseOutput(out string) (values []any) {
	for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
		var value any
		if decoder.Decode(&value) != nil {
			return []any{out}
		}
		if list, ok := value.([]any); ok {
			values = append(values, list...)
		} else {
			values = append(values, value)
		}
	}
	return values
}

// Answers returns the recorded answers of the release about its data.
func (r Release) Answers() (answers []Answer, err error) {
	err = readJSON(filepath.Join(r.Dir, AnswersFile), &answers)
	return answers, err
}

// Differences describes what later answers to the same commands lack or say differently. Later answers may have more
// fields, and may word the proseFields differently. The fields with the names in ignored may differ in any way.
func Differences(earlier, later []Answer, ignored ...string) (found []string) {
	c := comparison{ignored}
	for i, was := range earlier {
		if !was.Grows {
			found = append(found, c.compare("berth "+was.Command+": ", was.Values, later[i].Values)...)
			continue
		}
		for _, item := range was.Values {
			if !slices.ContainsFunc(later[i].Values, func(now any) bool { return len(c.compare("", item, now)) == 0 }) {
				found = append(found, fmt.Sprintf("berth %s lacks %v", was.Command, item))
			}
		}
	}
	return found
}

// proseFields names the JSON fields whose text berth words for people. Text that a user wrote, such as a description,
// doesn't belong here.
var proseFields = []string{"message", "stop_message", "cause", "advice"}

// isReworded reports whether a field is prose that still says something.
func isReworded(key string, now any) bool {
	text, _ := now.(string)
	return slices.Contains(proseFields, key) && text != ""
}

type comparison struct{ ignored []string }

func (c comparison) compare(path string, was, now any) (found []string) {
	switch was := was.(type) {
	case map[string]any:
		if now, ok := now.(map[string]any); ok {
			for _, key := range slices.Sorted(maps.Keys(was)) {
				if !slices.Contains(c.ignored, key) && !isReworded(key, now[key]) {
					found = append(found, c.compare(path+"."+key, was[key], now[key])...)
				}
			}
			return found
		}
	case []any:
		if now, ok := now.([]any); ok && len(now) == len(was) {
			for i := range was {
				found = append(found, c.compare(fmt.Sprintf("%s[%d]", path, i), was[i], now[i])...)
			}
			return found
		}
	default:
		if was == now {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s was %v and is %v", path, was, now)}
}
