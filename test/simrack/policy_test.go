package simrack

import (
	"strings"
	"testing"

	"berth/api"
	"berth/model"
)

// A large prompt is accepted by the leader, by a follower, which forwards the command, and by a worker, which forwards
// the whole request.
func TestLargePromptOnEveryNode(t *testing.T) {
	Run(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, r *Rack) {
		key, err := r.Leader().Client().CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyAdmin})
		r.Must(err)
		auth := []string{"Authorization", "Bearer " + key.Secret}
		step := map[string]any{
			"type":       "MODEL_CALL",
			"sequence":   1,
			"input_data": map[string]any{"photo": strings.Repeat("x", 2*api.MaxBody)},
		}

		for _, h := range r.Hosts {
			run, err := h.PolicyClient().StartRun(t.Context(), "", auth...)
			r.Must(err)

			answer, err := h.PolicyClient().Send(t.Context(), "POST", "/w/default/v1/runs/"+run.ID+"/steps", step, auth...)
			if err != nil {
				t.Fatalf("%s: %v", h.Name, err)
			}
			if answer.Decision.Outcome != "ALLOW" {
				t.Errorf("%s denied the step: %s", h.Name, answer.Decision.Reason)
			}
		}
	})
}
