package images

import (
	"errors"
	"fmt"

	"berth/model"
	"berth/model/redact"
	"berth/runtime"
)

// Failure explains to users why an image can't be pulled.
type Failure struct {
	Reason    string // the reason code to report for the run
	Permanent bool   // whether retrying is pointless
	Message   string
	Err       error      // the underlying cause, without the context that callers added
	code      model.Code // the code to use in an API error
}

// kinds maps the runtime's errors to failures. The first match wins.
var kinds = []struct {
	cause error
	Failure
}{
	{runtime.ErrDenied, Failure{Reason: "registry_denied", Permanent: true, code: model.CodeDenied}},
	{runtime.ErrNotFound, Failure{Reason: model.ReasonImageMissing, Permanent: true, code: model.CodeNotFound}},
	{runtime.ErrPlatform, Failure{Reason: "wrong_platform", Permanent: true, code: model.CodeInvalid}},
	{runtime.ErrInvalid, Failure{Reason: "image_invalid", Permanent: true, code: model.CodeInvalid}},
	{runtime.ErrNoSpace, Failure{Reason: "no_space", code: model.CodeConflict}},
	{runtime.ErrRegistry, Failure{Reason: "registry_unavailable", code: model.CodeUnavailable}},
}

// explain returns the Failure for a pull error. Its message names the node, unless the registry is at fault.
func explain(image, node string, err error) Failure {
	f := Failure{Reason: "pull_failed", code: model.CodeInternal}
	for _, kind := range kinds {
		if errors.Is(err, kind.cause) {
			f = kind.Failure
			break
		}
	}

	f.Message = fmt.Sprintf("node %s can't pull image %s", node, image)
	if f.isRegistryFault() {
		f.Message = "image " + image
	}

	f.Err = err
	if pullErr, ok := errors.AsType[*runtime.PullError](err); ok {
		f.Err = pullErr
	}
	return f
}

// isRegistryFault reports whether the pull failed because the registry doesn't have the image or denied access to it.
func (f *Failure) isRegistryFault() bool {
	return f.code == model.CodeDenied || f.code == model.CodeNotFound
}

// Explain returns the Failure for an error from PullForRun. If the registry doesn't have the image or denied access,
// the message says that the image isn't on this node, and points out any local image that has the same name.
func (s *Store) Explain(image, digest string, err error) Failure {
	f := explain(image, s.cfg.Node, err)
	if !f.isRegistryFault() {
		return f
	}

	f.Message = fmt.Sprintf("image %s isn't on node %s", image, s.cfg.Node)
	for _, other := range s.known() {
		if other.Reference == image && other.Digest != digest {
			f.Message += fmt.Sprintf(" (a different image has that name: %s)", other.Digest)
		}
	}
	return f
}

// explainError converts an error from pulling or resolving an image to an API error, with the registry password
// redacted.
func (s *Store) explainError(source model.ImageSource, err error) error {
	// redact.Error takes secrets by name, and the password doesn't need one.
	secrets := map[string]model.Secret{}
	if source.Login != nil {
		secrets[""] = source.Login.Password
	}

	if runtime.IsUnavailable(err) {
		return s.cfg.Unavailable(redact.Error(err, secrets))
	}

	f := explain(source.Reference, s.cfg.Node, err)
	return model.Errorf(f.code, "%s: %v", f.Message, redact.Error(f.Err, secrets))
}
