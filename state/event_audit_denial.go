package state

import (
	"cmp"

	"berth/model"
)

// RecordDenial stands in for a request that the API denied before it became a command, so that the audit log has it.
// The command is always rejected, and so counts toward the caller's daily limit on denied requests.
type RecordDenial struct {
	Target    string `cbor:"1,keyasint,omitempty"` // the object's ID, if known
	Workspace string `cbor:"2,keyasint,omitempty"` // the ID of the object's workspace, if known
	Action    string `cbor:"3,keyasint"`           // such as "stop_instance"
	Request   string `cbor:"4,keyasint,omitempty"` // the method and path, if there is no Target
}

// SinceVersion implements gate.Versioned.
func (*RecordDenial) SinceVersion() uint64 { return 2 }

func (*RecordDenial) apply(t *entryTx) error { return t.deniedError("request denied") }

// DenialOf returns the command that records the denial of cmd, without any risk of applying it.
func (v View) DenialOf(cmd Command) *RecordDenial {
	details, _ := detailsForAudit(v, cmd)
	return &RecordDenial{Target: commandTarget(cmd), Action: cmp.Or(details.action, auditActions[typeOf(cmd)])}
}

func (d *auditDetails) recordDenial(c *RecordDenial) {
	if len(c.Action) <= model.MaxName {
		d.action = c.Action
	}
	d.option("request", c.Request)
}
