package state

import (
	"berth/model"
)

// Entrance is a way to access an instance.
type Entrance string

// The audit log records each access as "enter_" followed by one of these values.
const (
	EnterByExec     Entrance = "exec" // also berth shell and berth ssh
	EnterByTerminal Entrance = "terminal"
	EnterByPort     Entrance = "port"
	EnterByWebApp   Entrance = "web_app" // a web page that the instance serves, such as Jupyter
	EnterToList     Entrance = "list_files"
	EnterToRead     Entrance = "read_files"
	EnterToWrite    Entrance = "write_files"
	EnterForLogs    Entrance = "logs"
	EnterForTokens  Entrance = "tokens" // reading the login tokens of an app in the instance
)

// EnterInstance writes an audit record and an event when a caller accesses another user's instance or volume. The
// server has already checked permissions, and lets the caller in once the command is applied.
type EnterInstance struct {
	ID       string   `cbor:"1,keyasint"` // instance or volume ID
	Entrance Entrance `cbor:"2,keyasint"`
}

func (c *EnterInstance) apply(t *entryTx) error {
	id, o := t.view().EnteredObject(c.ID)
	if id == "" || roleOf(t, t.env.Caller, o.Workspace) == "" {
		return model.Errorf(model.CodeNotFound, "instance %.40q not found", c.ID)
	}
	if len(c.Entrance) > model.MaxName {
		return model.InvalidField("entrance", "is too long (max %d bytes)", model.MaxName)
	}

	t.result.Object = id
	t.addEvent(model.Event{
		Type:      "instance.entered",
		Object:    id,
		Workspace: o.Workspace,
		Reason:    string(c.Entrance),
		Message:   t.env.Principal + " accessed " + o.Object + " (owned by " + o.Owner + ")",
	})
	return nil
}

// EnteredObject returns the ID and ownership of the object that the audit log names when objectID is accessed. An array
// task is logged as its array. A volume is logged as its instance, if both have the same owner. id is empty if the
// object doesn't exist.
func (v View) EnteredObject(objectID string) (id string, ownership model.Ownership) {
	volume := v.Volume(objectID)
	if volume == nil {
		inst := InstanceOrTask(v, objectID)
		if inst == nil {
			return "", model.Ownership{}
		}
		job := JobOf(v, inst)
		return job.ID, job.Ownership()
	}

	ownership = volume.Ownership()
	if inst := InstanceOrTask(v, volume.Instance); inst != nil && inst.Owner == ownership.Owner {
		job := JobOf(v, inst)
		return job.ID, job.Ownership()
	}
	return volume.ID, ownership
}
