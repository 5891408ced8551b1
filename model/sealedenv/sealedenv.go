// Package sealedenv keeps the credentials among environment variables out of the Raft log and out of responses.
//
// A secret variable is in one of three forms:
//
//	open    Value holds the plaintext, and Secret is set. Requests and a node's assignments have this form.
//	sealed  Sealed holds the encrypted value, and Value is empty. Commands and the state have this form.
//	masked  Value is Mask, and Secret is set. Responses have this form.
//
// Unlike a named secret, a variable is sealed deterministically: the same owner, name and value always give the same
// text. The state has no keys, and can still tell whether an update changes a variable. A setup's cache key can cover
// the value too, without becoming a way to test guesses at it.
package sealedenv

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/internal/cudaversion"
	"berth/internal/keyset"
	"berth/model"
	"berth/model/process"
	"berth/model/redact"
)

// Mask stands for a secret value in responses.
const Mask = "[redacted]"

// These purposes of derived keys are part of the stored format.
const (
	valuePurpose = "environment variables"
	noncePurpose = "environment variable nonces"
)

// Owner says whose variables are being sealed. Equal values of different owners are sealed differently, so that nobody
// can recognize another user's value by sealing a guess. The zero Owner is the cluster, which owns the templates.
type Owner struct {
	Workspace string
	User      string
}

// OwnerOf returns the owner of an instance's variables.
func OwnerOf(inst *model.Instance) Owner { return Owner{Workspace: inst.Workspace, User: inst.Owner} }

// IsExposed reports whether a variable holds a value in plaintext that should be sealed. That's a value that the client
// has marked as secret, or one that looks like a credential.
func IsExposed(v process.EnvVar) bool {
	readByServers := strings.HasPrefix(v.Name, "BERTH_") || v.Name == cudaversion.DisableVariable
	if v.Value == "" || readByServers {
		return false
	}
	return v.Secret || redact.IsCredential(v)
}

// HasSecrets reports whether any variable in env is secret, in whichever form.
func HasSecrets(env []process.EnvVar) bool { return slices.ContainsFunc(env, isSecret) }

func isSecret(v process.EnvVar) bool { return v.Sealed != "" || IsExposed(v) }

// Seal returns a copy of env in which the exposed variables are sealed with the newest of the cluster's keys.
func Seal(keys keyset.Source, owner Owner, env []process.EnvVar) []process.EnvVar {
	sealed := WithoutMarks(env)
	for i, v := range env {
		if IsExposed(v) {
			keyID := keys.DeriveKeys(valuePurpose).Newest().ID
			sealed[i].Sealed = encrypt(keys, keyID, owner, v)
			sealed[i].Value = ""
		}
	}
	return sealed
}

// WithoutMarks returns a copy of env in which no variable has Secret set.
func WithoutMarks(env []process.EnvVar) []process.EnvVar {
	unmarked := slices.Clone(env)
	for i := range unmarked {
		unmarked[i].Secret = false
	}
	return unmarked
}

// encrypt returns the text for EnvVar.Sealed. It uses AES-256-GCM with a synthetic nonce: a MAC of everything that's
// being sealed, so that a nonce repeats only along with its plaintext. The cluster must have the key.
func encrypt(keys keyset.Source, keyID string, owner Owner, v process.EnvVar) string {
	valueKey := must(keys.DeriveKeys(valuePurpose).Find(keyID))
	nonceKey := must(keys.DeriveKeys(noncePurpose).Find(keyID))
	gcm := must(cipher.NewGCM(must(aes.NewCipher(valueKey.Secret))))

	mac := nonceKey.MAC(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%s", owner.Workspace, owner.User, v.Name, v.Value))
	nonce := mac[:gcm.NonceSize()]

	ciphertext := gcm.Seal(nil, nonce, []byte(v.Value), nil)
	return keyID + "_" + base64.RawStdEncoding.EncodeToString(slices.Concat(nonce, ciphertext))
}

// must panics on error. It's for calls that can fail only if a key is missing or has the wrong length.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Open returns a copy of env in which the sealed variables are open. An error never includes a value.
func Open(keys keyset.Source, env []process.EnvVar) ([]process.EnvVar, error) {
	opened := slices.Clone(env)
	for i, v := range env {
		if v.Sealed == "" {
			continue
		}

		value, err := decrypt(keys, v)
		if err != nil {
			return nil, fmt.Errorf("decrypt environment variable %s: %w", v.Name, err)
		}
		opened[i] = process.EnvVar{Name: v.Name, Value: value, Expand: v.Expand, Secret: true}
	}
	return opened, nil
}

func decrypt(keys keyset.Source, v process.EnvVar) (string, error) {
	key, err := keys.DeriveKeys(valuePurpose).Find(v.SealingKey())
	if err != nil {
		return "", err
	}

	data, err := base64.RawStdEncoding.DecodeString(strings.TrimPrefix(v.Sealed, key.ID+"_"))
	if err != nil {
		return "", keyset.ErrInvalid
	}

	// This AEAD expects the nonce in front of the ciphertext, which is where encrypt puts it.
	value, err := key.AEAD().Open(nil, nil, data, nil)
	if err != nil {
		return "", keyset.ErrInvalid
	}
	return string(value), nil
}

// OpenForTask is like Open for the environment of an instance that may be an array's task, or a rank of one. It also
// fills in the task's placeholders, such as {index}, which the state can't do in a sealed value. array is nil if the
// instance isn't part of an array.
func OpenForTask(keys keyset.Source, env []process.EnvVar, array, task *model.Instance) ([]process.EnvVar, error) {
	opened, err := Open(keys, env)
	if err != nil {
		return nil, err
	}
	if array == nil {
		return opened, nil
	}

	for i, v := range opened {
		if v.Secret {
			opened[i].Value = array.JobArray.FillPlaceholders(v.Value, task)
		}
	}
	return opened, nil
}

// OpenOwn opens a sealed variable that a client has sent back. It fails unless the value was sealed for this owner and
// under this name, so a sealed text is of no use to anybody else who gets to see it.
func OpenOwn(keys keyset.Source, owner Owner, v process.EnvVar) (process.EnvVar, error) {
	value, err := decrypt(keys, v)
	if err != nil {
		return process.EnvVar{}, err
	}

	opened := process.EnvVar{Name: v.Name, Value: value, Expand: v.Expand, Secret: true}
	if encrypt(keys, v.SealingKey(), owner, opened) != v.Sealed {
		return process.EnvVar{}, errors.New("sealed for another owner or name")
	}
	return opened, nil
}

// Masked returns a copy of env for a response. It also masks credentials that are stored in plaintext, as they are
// until the cluster has version 2.
func Masked(env []process.EnvVar) []process.EnvVar {
	masked := slices.Clone(env)
	for i, v := range env {
		if isSecret(v) {
			masked[i] = process.EnvVar{Name: v.Name, Value: Mask, Expand: v.Expand, Secret: true}
		}
	}
	return masked
}

// IsMasked reports whether a variable in a request has nothing but the mask that a response showed for it.
func IsMasked(v process.EnvVar) bool { return v.Value == Mask && v.Sealed == "" }
