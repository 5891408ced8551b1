package api

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/access"
	"berth/internal/keyset"
	"berth/model"
	"berth/state"
)

// A client that repeats a request with the same Idempotency-Key gets the result of the first request. The state stores
// each result with two hashes. The scope hash covers the caller, the route and the key, and is used to find the result.
// The body hash detects a key that's reused for a different request. Some responses can't be rebuilt from the state,
// such as one that contains a new secret. Such a response is encrypted and stored with the result, and is then called
// the result's answer.

const (
	idempotencyHeader = "Idempotency-Key"
	maxIdempotencyKey = 255 // in bytes
)

// describeIdempotencyKey adds the Idempotency-Key header to an operation's OpenAPI description.
func describeIdempotencyKey(op *huma.Operation) {
	op.Parameters = append(op.Parameters, headerParameter(idempotencyHeader,
		"random string (max 255 bytes) that makes retries safe: for 24 hours, repeating the request returns the same object and has no further effect"))
}

// idempotency computes the hashes that the Raft log stores for an Idempotency-Key. The body hash is an HMAC keyed with
// the client's key, which never enters the log, so the log can't be used to guess a secret in the body.
type idempotency struct {
	clientKey string    // value of the Idempotency-Key header
	scope     string    // the scope hash, in hex
	body      hash.Hash // the body hash so far
	// rest is the unread part of a streamed body, or nil if the body isn't streamed. Reading it updates the body hash.
	rest io.Reader
}

// ReadIdempotencyKey reads the Idempotency-Key header of a write request. req.Body must already be set, unless the body
// is streamed.
func (req *Request) ReadIdempotencyKey(w http.ResponseWriter, r *http.Request) error {
	clientKey := r.Header.Get(idempotencyHeader)
	if clientKey == "" || req.isReading() {
		return nil
	}
	if len(clientKey) > maxIdempotencyKey {
		return model.InvalidField(idempotencyHeader, "too long (%d bytes, max %d)", len(clientKey), maxIdempotencyKey)
	}

	caller, err := access.PrincipalOf(r.Context())
	if err != nil {
		return err
	}

	scope := sha256.Sum256(joinForHash(
		caller.User,
		caller.Workspace+caller.NameScope,
		r.Method,
		r.URL.Path,
		clientKey,
	))
	i := &idempotency{
		clientKey: clientKey,
		scope:     hex.EncodeToString(scope[:]),
		body:      hmac.New(sha256.New, []byte(clientKey)),
	}

	// The body hash also covers the query and the headers that affect what the request does.
	_, _ = i.body.Write(joinForHash(
		r.URL.RawQuery,
		r.Header.Get(ifMatch),
		r.Header.Get(ifNoneMatch),
		r.Header.Get("X-Berth-Workspace")+r.Header.Get(model.ScopeHeader),
	))
	req.idempotency = i

	// A streamed body is hashed while the handler reads it.
	if streamed := req.Body == nil; streamed {
		r.Body = &hashedBody{ReadCloser: r.Body, hash: i.body}
		i.rest = (&RawConnection{w, r}).Upload()
		return nil
	}

	_, _ = i.body.Write(canonicalJSON(req.Body))
	req.IdempotencyKey, err = i.finish()
	return err
}

// joinForHash concatenates parts, ending each with a zero byte. That's unambiguous because no part contains one.
func joinForHash(parts ...string) []byte {
	return []byte(strings.Join(parts, "\x00") + "\x00")
}

// hashedBody hashes a streamed body as it's read. Read is safe for concurrent use, because two goroutines can call it:
// when a handler forwards an uploaded archive to a node and the node responds early, the forwarding goroutine may still
// be in Read while idempotency.finish reads the rest.
type hashedBody struct {
	io.ReadCloser
	mu   sync.Mutex
	hash hash.Hash
}

func (b *hashedBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	n, err := b.ReadCloser.Read(p)
	// Skip even an empty write. Once the body has ended, idempotency.finish reads the hash without holding the lock.
	if n > 0 {
		_, _ = b.hash.Write(p[:n])
	}
	return n, err
}

// finish reads the rest of a streamed body, and returns the hashes.
func (i *idempotency) finish() (*state.IdempotencyKey, error) {
	if i.rest != nil {
		if _, err := io.Copy(io.Discard, i.rest); err != nil {
			return nil, err
		}
	}
	return &state.IdempotencyKey{Scope: i.scope, Body: hex.EncodeToString(i.body.Sum(nil))}, nil
}

// canonicalJSON strips whitespace from body and sorts its keys. It returns invalid JSON unchanged, since the handler
// will reject it anyway.
func canonicalJSON(body []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()

	var v any
	if err := d.Decode(&v); err != nil || d.More() {
		return body
	}

	out, err := json.Marshal(v)
	if err != nil {
		return body
	}
	return out
}

// answerPurpose is the prefix of the string from which answerKeys derives its keys.
const answerPurpose = "stored answer "

// answerKeys returns the keys that encrypt a request's stored response. They're derived from:
//   - the cluster's keyring, so that the Raft log and snapshots don't reveal the response
//   - the client's Idempotency-Key, which no server stores
//   - the caller, including their credential, so that a weaker credential for the same user can't get the response by
//     guessing the Idempotency-Key
func (v *View) answerKeys(i *idempotency) (keyset.Set, error) {
	request, err := json.Marshal([]any{i.scope, []byte(i.clientKey), v.Caller})
	if err != nil {
		return nil, fmt.Errorf("derive key for stored response: %w", err)
	}
	return v.Service.Cluster.DeriveKeys(answerPurpose + string(request)), nil
}

// proposeWithAnswer proposes a command and stores answer with the result, in case the client retries. It returns
// answer, or the original request's answer if this request is a retry.
func (v *View) proposeWithAnswer(ctx context.Context, i *idempotency, cmd state.Command,
	answer []byte) (state.Result, []byte, error) {
	key, err := i.finish()
	if err != nil {
		return state.Result{}, nil, err
	}

	keys, err := v.answerKeys(i)
	if err != nil {
		return state.Result{}, nil, err
	}

	key.Answer = base64.RawStdEncoding.EncodeToString(keys.Seal(nil, answer, ""))
	res, err := v.propose(ctx, cmd, key)
	if err != nil {
		return res, answer, err
	}
	if res.Answer == "" {
		// Only a client's retry gets a stored answer back, so this is the original request. (If the original command
		// reaches the leader twice, the duplicate's result has no answer either.)
		return res, answer, nil
	}

	sealed, _ := base64.RawStdEncoding.DecodeString(res.Answer) // Open rejects corrupt data
	stored, err := keys.Open(sealed, "")
	if unknown, ok := errors.AsType[keyset.UnknownKeyError](err); ok {
		return res, nil, model.Errorf(model.CodeIdempotencyKeyReused,
			"can't decrypt the stored response for this Idempotency-Key: %v", unknown).
			Advise("Use a new Idempotency-Key")
	}
	if err != nil {
		return res, nil, model.Errorf(model.CodeIdempotencyKeyReused,
			"this Idempotency-Key was used with different credentials in the last 24h").
			Advise("Use a new Idempotency-Key")
	}
	return res, stored, nil
}

// SecretProposer returns a function for proposing a command that creates a secret, such as an API key. If the request
// is a retry, the function returns the original request's secret.
func (v *View) SecretProposer(ctx context.Context) state.SecretProposer {
	return func(cmd state.Command, secret string) (state.Result, string, error) {
		v.MarkSecret()

		i := RequestOf(ctx).idempotency
		if i == nil {
			res, err := v.Propose(ctx, cmd)
			return res, secret, err
		}

		res, originalSecret, err := v.proposeWithAnswer(ctx, i, cmd, []byte(secret))
		return res, string(originalSecret), err
	}
}

// Once adds Idempotency-Key support to a handler whose effect doesn't go through a Raft command, or whose body is
// streamed. A retry receives the stored response, and handle isn't called. The response is stored only after handle
// returns, so handle can run twice for concurrent requests, but both still receive the same response.
func Once[I, O any](handle func(context.Context, *View, *I) (*O, error)) func(context.Context, *View, *I) (*O, error) {
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		i := RequestOf(ctx).idempotency
		if i == nil {
			return handle(ctx, v, in)
		}

		v.MarkSecret() // a stored response may contain a secret

		var fresh *O // handle's response; stays nil for a retry
		if _, isRetry := v.Outcome(state.IdempotencyKey{Scope: i.scope}); !isRetry {
			var err error
			fresh, err = handle(ctx, v, in)
			if err != nil {
				return nil, err
			}
		}

		answer, err := v.storeOrLoadAnswer(ctx, i, fresh)
		if err != nil {
			if fresh == nil { // a retry, so there's no response to fall back on
				return nil, err
			}
			// The effect has already happened, and an error would make the client repeat it.
			v.Log.Warn("failed to store response for Idempotency-Key", "request_id", RequestOf(ctx).ID, "error", err)
			return fresh, nil
		}

		// If the stored response expired just after v.Outcome found it, a retry gets its own nil response back.
		var original *O
		if err := json.Unmarshal(answer, &original); err != nil || original == nil {
			return nil, model.Errorf(model.CodeIdempotencyKeyReused, "this Idempotency-Key has expired").
				Advise("Use a new Idempotency-Key")
		}
		return original, nil
	}
}

// storeOrLoadAnswer stores response as the request's answer, unless an earlier request has already stored one. It
// returns whichever answer ends up stored, as JSON.
func (v *View) storeOrLoadAnswer(ctx context.Context, i *idempotency, response any) ([]byte, error) {
	encoded, err := json.Marshal(response)
	if err != nil {
		return nil, err
	}
	_, answer, err := v.proposeWithAnswer(ctx, i, &state.StoreAnswer{}, encoded)
	return answer, err
}
