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

// A client may repeat a request with the same Idempotency-Key, and then gets the result of the first request. The state
// stores each result under two hashes: the scope (who has sent the key to which route) finds the result, and the hash
// of the body detects a key that is reused for another request. An answer that the state can't rebuild, such as a new
// secret, is stored too, encrypted.

const (
	idempotencyHeader = "Idempotency-Key"
	maxIdempotencyKey = 255 // bytes
)

func describeIdempotencyKey(op *huma.Operation) {
	op.Parameters = append(op.Parameters, headerParameter(idempotencyHeader,
		"random string (max 255 bytes) that makes retries safe: for 24 hours, repeating the request returns the same object and has no further effect"))
}

// idempotency computes the hashes that the Raft log stores for an Idempotency-Key. The hash of the body is an HMAC with
// the client's key, which the log doesn't contain: nobody can guess a secret in the body from the log.
type idempotency struct {
	clientKey string
	scope     string
	body      hash.Hash
	rest      io.Reader // the unread part of a streamed body; reading it updates the hash. nil: the body isn't streamed
}

// ReadIdempotencyKey reads the Idempotency-Key of a request that changes something. req.Body must be set, unless the
// body is streamed.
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

	join := func(parts ...string) []byte { return []byte(strings.Join(parts, "\x00") + "\x00") } // no part contains a zero byte
	scope := sha256.Sum256(join(caller.User, caller.Workspace+caller.NameScope, r.Method, r.URL.Path, clientKey))
	i := &idempotency{
		clientKey: clientKey,
		scope:     hex.EncodeToString(scope[:]),
		body:      hmac.New(sha256.New, []byte(clientKey)),
	}

	_, _ = i.body.Write(join(r.URL.RawQuery, r.Header.Get(ifMatch), r.Header.Get(ifNoneMatch), r.Header.Get("X-Berth-Workspace")+r.Header.Get(model.ScopeHeader)))
	req.idempotency = i
	if req.Body == nil {
		r.Body = &hashedBody{ReadCloser: r.Body, hash: i.body}
		i.rest = (&RawConnection{w, r}).Upload()
		return nil
	}

	_, _ = i.body.Write(canonicalJSON(req.Body))
	req.IdempotencyKey, err = i.finish()
	return err
}

// hashedBody writes a streamed body to a hash. Read is safe for concurrent use: a node can answer before the end of an
// archive, and then the goroutine that sends the archive to the node may still be in Read while finish reads the rest.
type hashedBody struct {
	io.ReadCloser
	mu   sync.Mutex
	hash hash.Hash
}

func (b *hashedBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, err := b.ReadCloser.Read(p)
	if n > 0 { // after the end of the body, finish reads the hash without the lock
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

// canonicalJSON removes blanks and sorts keys. Text that isn't JSON stays as it is; the handler
// refuses such a body.
func canonicalJSON(body []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	var v any
	if d.Decode(&v) != nil || d.More() {
		return body
	}
	out, err := json.Marshal(v)
	if err != nil {
		return body
	}
	return out
}

const answerPurpose = "stored answer "

// answerKeys returns the keys for the stored answer to a request. They depend on three things:
//   - the keyring, so that the log and snapshots don't reveal the answer
//   - the client's Idempotency-Key, which no server stores
//   - the caller with the credential, so that a weaker credential of the same user can't get the answer by guessing
//     the Idempotency-Key
func (v *View) answerKeys(i *idempotency) (keyset.Set, error) {
	request, err := json.Marshal([]any{i.scope, []byte(i.clientKey), v.Caller})
	if err != nil {
		return nil, fmt.Errorf("derive key for stored response: %w", err)
	}
	return v.Service.Cluster.DeriveKeys(answerPurpose + string(request)), nil
}

// proposeWithAnswer proposes a command, and stores an answer for repetitions of the request. For a repeated request,
// proposeWithAnswer returns the answer of the first request.
func (v *View) proposeWithAnswer(ctx context.Context, i *idempotency, cmd state.Command, answer []byte) (state.Result, []byte, error) {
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
	// If the command of the first request reaches the leader twice, the result is a replay without a stored answer.
	if err != nil || res.Answer == "" {
		return res, answer, err
	}

	sealed, _ := base64.RawStdEncoding.DecodeString(res.Answer) // Open refuses a damaged text
	answer, err = keys.Open(sealed, "")
	if unknown, ok := errors.AsType[keyset.UnknownKeyError](err); ok {
		return res, nil, model.Errorf(model.CodeIdempotencyKeyReused,
			"can't decrypt the stored response for this Idempotency-Key: %v", unknown).Advise("Use a new Idempotency-Key")
	}
	if err != nil {
		return res, nil, model.Errorf(model.CodeIdempotencyKeyReused,
			"this Idempotency-Key was used with different credentials in the last 24h").Advise("Use a new Idempotency-Key")
	}
	return res, answer, nil
}

// SecretProposer returns the function that proposes a command that creates a secret, such as an API key.
func (v *View) SecretProposer(ctx context.Context) state.SecretProposer {
	return func(cmd state.Command, secret string) (state.Result, string, error) {
		v.MarkSecret()
		i := RequestOf(ctx).idempotency
		if i == nil {
			res, err := v.Propose(ctx, cmd)
			return res, secret, err
		}
		res, first, err := v.proposeWithAnswer(ctx, i, cmd, []byte(secret))
		return res, string(first), err
	}
}

// Once adds support for the Idempotency-Key to a handler whose effect isn't a command, or whose body is streamed. A
// repeated request gets the stored response, and handle isn't called. The response is stored after the effect, so handle
// can run twice for requests that arrive at the same time; both requests get the same response.
func Once[I, O any](handle func(context.Context, *View, *I) (*O, error)) func(context.Context, *View, *I) (*O, error) {
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		i := RequestOf(ctx).idempotency
		if i == nil {
			return handle(ctx, v, in)
		}

		v.MarkSecret() // a stored response may contain a secret
		var out *O
		if _, repeated := v.Outcome(state.IdempotencyKey{Scope: i.scope}); !repeated {
			var err error
			if out, err = handle(ctx, v, in); err != nil {
				return nil, err
			}
		}

		answer, err := json.Marshal(out)
		if err == nil {
			_, answer, err = v.proposeWithAnswer(ctx, i, &state.StoreAnswer{}, answer)
		}

		if err != nil && out != nil { // an error would make the client repeat an effect that has happened
			v.Log.Warn("failed to store response for Idempotency-Key", "request_id", RequestOf(ctx).ID, "error", err)
			return out, nil
		}
		if err != nil {
			return nil, err
		}

		var first *O
		if err := json.Unmarshal(answer, &first); err != nil || first == nil { // nil: the stored response has just expired
			return nil, model.Errorf(model.CodeIdempotencyKeyReused, "this Idempotency-Key has expired").Advise("Use a new Idempotency-Key")
		}
		return first, nil
	}
}
