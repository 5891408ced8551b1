package native

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"iter"
	"strings"

	"berth/api"
	"berth/model"
	"berth/state"
)

type createKeyInput struct {
	WorkspaceHeader string `header:"X-Berth-Workspace" doc:"workspace ID or slug, used if the body doesn't specify one"`
	Body            model.CreateKeyRequest
}

type revokeKeyInput struct {
	ID         string `path:"id"`
	KeepIssued bool   `query:"keep_issued" doc:"don't revoke credentials that were issued with this key"`
}

func registerKeys(r *api.Router) {
	api.AddObject(r, "POST /keys", "create-key", "Create an API key. Only this response contains the secret. "+
		"The X-Berth-Notice header reports any restrictions inherited from your credentials",
		createKey, api.ReturnCreated)
	api.AddRoute(r, "GET /keys", "list-keys",
		"List the API keys you can revoke, sorted by ID. Includes expired keys", listKeys)
	api.AddObject(r, "GET /keys/{id}", "get-key", "Get an API key you can revoke, without its secret", getKey)
	api.AddObject(r, "POST /keys/{id}/rotate", "rotate-key",
		"Rotate an API key's secret. The old secret stops working immediately", rotateKey, api.Conditional)
	api.AddRoute(r, "DELETE /keys/{id}", "revoke-key",
		"Revoke an API key and all API keys, SSH keys and join tokens issued with it. "+
			"The key you use for this request stays valid unless you specify it in the path",
		revokeKey, api.Conditional)
}

func createKey(ctx context.Context, v *api.View, in *createKeyInput) (*model.IssuedKey, error) {
	req := in.Body
	if req.Kind == model.KeyWorkspace {
		req.Workspace = cmp.Or(req.Workspace, in.WorkspaceHeader)
	}
	return CreateKey(ctx, v, &req)
}

// keyIDLength is the number of random characters in an API key's ID.
const keyIDLength = 12

// CreateKey creates an API key and returns it with its secret. For a workspace key, req.Workspace is resolved by
// View.FindWorkspace, so it may be empty.
func CreateKey(ctx context.Context, v *api.View, req *model.CreateKeyRequest) (*model.IssuedKey, error) {
	secret := newKeySecret()
	cmd := &state.CreateKey{
		ID:           strings.ToLower(rand.Text()[:keyIDLength]),
		Kind:         req.Kind,
		Hash:         model.HashKey(secret),
		Name:         req.Name,
		User:         req.User,
		TTLSeconds:   req.TTLSeconds,
		AllowedIPs:   req.AllowedIPs,
		ReadOnly:     req.ReadOnly,
		ReadContents: req.ReadContents,
		Service:      req.Service,
		ServicesOnly: req.ServicesOnly,
	}

	if req.Kind == model.KeyWorkspace {
		w, err := v.FindWorkspace(req.Workspace)
		if err != nil {
			return nil, err
		}
		cmd.Workspace = w.ID
	} else if req.Workspace != "" {
		return nil, model.InvalidField("workspace", "can't be set for %s keys", req.Kind)
	}
	return issueKey(ctx, v, cmd, secret)
}

func rotateKey(ctx context.Context, v *api.View, in *idInput) (*model.IssuedKey, error) {
	if err := checkKeyScope(v, in.ID); err != nil {
		return nil, err
	}
	secret := newKeySecret()
	return issueKey(ctx, v, &state.RotateKey{ID: in.ID, Hash: model.HashKey(secret)}, secret)
}

// newKeySecret returns 256 random bits in hexadecimal.
func newKeySecret() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// issueKey proposes cmd, which creates or rotates a key, and returns the resulting key with its secret. A retry with
// the same Idempotency-Key header returns the first request's secret instead of newSecret.
func issueKey(ctx context.Context, v *api.View, cmd state.Command, newSecret string) (*model.IssuedKey, error) {
	propose := v.SecretProposer(ctx)
	res, secret, err := propose(cmd, newSecret)
	if err != nil {
		return nil, err
	}

	// If this is a retry, the key may have been rotated since the first request.
	k := v.Key(res.Object)
	if k == nil || k.Hash != model.HashKey(secret) {
		return nil, model.Errorf(model.CodeConflict,
			"API key %s was rotated again, so this secret is no longer valid", res.Object).
			Advise("Rotate the key once more to get a new secret")
	}
	return &model.IssuedKey{Key: *k, Secret: model.FormatKey(k.ID, secret)}, nil
}

func listKeys(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Key], error) {
	return api.PaginateCached(v, "keys", in, VisibleKeys(v), func(k *model.Key) string { return k.ID })
}

func getKey(_ context.Context, v *api.View, in *getByIDInput) (*model.Key, error) {
	if k := v.Key(in.ID); k != nil && CanSeeKey(v, k) {
		return k, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "API key %q not found", in.ID).Advise("To list keys: `berth key ls`")
}

// VisibleKeys returns the API keys that the caller can revoke, including expired ones, sorted by ID.
func VisibleKeys(v *api.View) iter.Seq[*model.Key] {
	return api.Filter(v.Keys(), func(k *model.Key) bool { return CanSeeKey(v, k) })
}

// CanSeeKey reports whether a key is the caller's own or belongs to a workspace that the caller manages. Cluster admins
// see all keys.
func CanSeeKey(v *api.View, k *model.Key) bool {
	switch {
	case !v.IsInScope(k.Workspace):
		return false
	case v.IsClusterAdmin():
		return true
	case v.Caller.Workspace != "" && v.Caller.Workspace != k.Workspace:
		return false // the caller's credential is limited to a different workspace
	case k.User == v.Caller.User:
		return true
	}
	return k.Workspace != "" && v.CanManage(k.Workspace)
}

// checkKeyScope reports a key as not found if the URL is scoped to another workspace (see api.WorkspacePrefix).
func checkKeyScope(v *api.View, id string) error {
	if k := v.Key(id); k != nil && !v.IsInScope(k.Workspace) {
		return model.Errorf(model.CodeNotFound, "API key %.40q not found in this workspace", id)
	}
	return nil
}

func revokeKey(ctx context.Context, v *api.View, in *revokeKeyInput) (*struct{}, error) {
	if err := checkKeyScope(v, in.ID); err != nil {
		return nil, err
	}
	_, err := v.Propose(ctx, &state.RevokeKey{ID: in.ID, KeepIssued: in.KeepIssued})
	return nil, err
}

// CallerKey returns the API key that authenticated the request. It fails with CodeNotFound if the request used
// something else, such as an identity provider's token.
func CallerKey(v *api.View) (*model.Key, error) {
	if k := v.Key(v.Caller.Key); k != nil {
		return k, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "request wasn't authenticated with an API key").
		Advise("To create one: `berth key create`")
}

// RotateCallerKey replaces the secret of the request's API key. The old secret stops working immediately.
func RotateCallerKey(ctx context.Context, v *api.View) (*model.IssuedKey, error) {
	k, err := CallerKey(v)
	if err != nil {
		return nil, err
	}
	return rotateKey(ctx, v, &idInput{ID: k.ID})
}
