package guard

import "errors"

// This file defines the protocol between berthd and the guard, the separate process that stops runs at their deadlines.
//
// The client sends one JSON request per line, and a connection can carry any number of them. The guard sends one reply
// per request, except for opList, which gets one reply per entry followed by an empty one. Unknown fields are ignored,
// so that the guard and berthd can run different versions.

// operation is the kind of a request. Each one corresponds to a method of Client.
type operation string

const (
	opSet    operation = "set"
	opStop   operation = "stop"
	opClear  operation = "clear"
	opThaw   operation = "thaw"
	opList   operation = "list"
	opStatus operation = "status"
	opQuit   operation = "quit"
)

type request struct {
	Op       operation `json:"op"`
	Deadline Deadline  `json:"deadline,omitzero"` // used by opSet and opStop
	Run      string    `json:"run,omitempty"`     // used by opClear and opThaw
	Cgroups  []string  `json:"cgroups,omitempty"` // used by opThaw
}

type reply struct {
	// Code and Message describe an error. Both are empty on success.
	Code    string `json:"code,omitempty"`
	Message string `json:"message,omitempty"`
	// Entry is one of the results of opList. If it's set, another reply follows.
	Entry *Entry `json:"entry,omitempty"`
	// Status is the result of opStatus.
	Status Status `json:"status,omitzero"`
}

// errorCodes maps protocol codes to the errors that they stand for. All other errors are sent as codeFailed.
var errorCodes = map[string]error{
	"earlier":    ErrEarlier,
	"other_boot": ErrOtherBoot,
	"ended":      ErrEnded,
	"invalid":    ErrInvalid,
	"busy":       ErrBusy,
}

const codeFailed = "failed"

func errorReply(err error) reply {
	for code, sentinel := range errorCodes {
		if errors.Is(err, sentinel) {
			return reply{Code: code, Message: err.Error()}
		}
	}
	return reply{Code: codeFailed, Message: err.Error()}
}

// remoteError is an error received from the guard.
type remoteError struct {
	cause   error // nil if the code isn't in errorCodes
	message string
}

func (r *remoteError) Error() string { return "guard: " + r.message }
func (r *remoteError) Unwrap() error { return r.cause }

// err returns the error that the reply describes, or nil if the request succeeded.
func (r *reply) err() error {
	if r.Code == "" {
		return nil
	}
	return &remoteError{cause: errorCodes[r.Code], message: r.Message}
}
