package guard

import "errors"

// The guard is a separate process that ends runs at their deadlines. It stores one Entry for each run, and berthd is its
// client. The client sends one JSON object per line. The guard answers with one reply. For opList the guard sends one
// reply per entry and an empty last reply. A connection can carry any number of requests. Unknown fields are ignored, so
// that guard and daemon may have different versions.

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
	Deadline Deadline  `json:"deadline,omitzero"` // of opSet and opStop
	Run      string    `json:"run,omitempty"`     // of opClear and opThaw
	Cgroups  []string  `json:"cgroups,omitempty"` // of opThaw
}

type reply struct {
	Code    string `json:"code,omitempty"`    // empty: success
	Message string `json:"message,omitempty"` // of an error
	Entry   *Entry `json:"entry,omitempty"`   // of opList; another reply follows
	Status  Status `json:"status,omitzero"`   // of opStatus
}

// errorCodes has the protocol codes of errors. All other errors use codeFailed.
var errorCodes = map[string]error{
	"earlier":    ErrEarlier,
	"other_boot": ErrOtherBoot,
	"ended":      ErrEnded,
	"invalid":    ErrInvalid,
	"busy":       ErrBusy,
}

const codeFailed = "failed"

func errorReply(err error) reply {
	for code, class := range errorCodes {
		if errors.Is(err, class) {
			return reply{Code: code, Message: err.Error()}
		}
	}
	return reply{Code: codeFailed, Message: err.Error()}
}

// remoteError is an error that the guard has returned.
type remoteError struct {
	cause   error // nil: not in errorCodes
	message string
}

func (r *remoteError) Error() string { return "guard: " + r.message }
func (r *remoteError) Unwrap() error { return r.cause }

func (r *reply) err() error {
	if r.Code == "" {
		return nil
	}
	return &remoteError{cause: errorCodes[r.Code], message: r.Message}
}
