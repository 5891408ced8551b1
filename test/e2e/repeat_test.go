package e2e

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/tier"
)

// TestRepeatedRequests repeats requests with an Idempotency-Key after a restart of berthd. The join token is the same, and
// a repeated restore doesn't undo the changes since the first restore.
func TestRepeatedRequests(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t, "--tls-listen", "127.0.0.1:0")
	d.Up()
	key := must(d.Client.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyAdmin}))(t)
	var snapshot bytes.Buffer
	if err := d.Client.SaveSnapshot(t.Context(), &snapshot); err != nil {
		t.Fatal(err)
	}
	restore := func() string {
		r := must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+d.HTTP+"/berth/v1/cluster/snapshot", bytes.NewReader(snapshot.Bytes())))(t)
		r.Header.Set("Authorization", "Bearer "+key.Secret)
		r.Header.Set("Idempotency-Key", "restore")
		r.Close = true
		answer := must(http.DefaultClient.Do(r))(t)
		defer answer.Body.Close()
		return answer.Status + " " + string(must(io.ReadAll(answer.Body))(t))
	}
	invite := func() string {
		return must(d.Client.CreateJoinToken(client.WithIdempotencyKey(t.Context(), "invite"), model.CreateJoinTokenRequest{Role: model.NodeWorker}))(t).Token
	}
	restored := restore()
	d.WaitReady()
	token := invite()
	d.Run("workspace", "create", "later")
	d.Kill()
	d.Up()
	if again := restore(); again != restored || !strings.HasPrefix(again, "200") {
		t.Errorf("first %s, then %s", restored, again)
	}
	d.Run("workspace", "get", "later")
	if invite() != token {
		t.Error("the repeated request has got another join token")
	}
}
