package client

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"berth/model"
	"berth/model/process"
)

// An older berthd rejects the marks, and gets the request again without them, but not if it rejects more than that.
func TestSecretMarksAndAnOlderDaemon(t *testing.T) {
	for fields, succeeds := range map[string]bool{
		`"env[0].secret","overrides.spec.env[0].secret"`: true,
		`"env[0].secret","color"`:                        false,
	} {
		var accepted string
		c := daemon(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}

			answer := "{}"
			if strings.Contains(string(body), `"secret":true`) {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusUnprocessableEntity)
				answer = fmt.Sprintf(`{"code":"invalid","unknown":{"version":"old","fields":[%s]}}`, fields)
			} else {
				accepted = string(body)
			}
			if _, err := io.WriteString(w, answer); err != nil {
				t.Error(err)
			}
		}).client(t, Options{})

		var request model.CreateInstanceRequest
		request.Env = []process.EnvVar{{Name: "A", Value: `,"secret":true`, Secret: true}}
		_, err := c.Instances.Create(t.Context(), request)
		hasValue := strings.Contains(accepted, `{"name":"A","value":",\"secret\":true"}`)
		if (err == nil) != succeeds || hasValue != succeeds {
			t.Errorf("unknown fields %s: error %v, accepted request %s", fields, err, accepted)
		}
	}
}
