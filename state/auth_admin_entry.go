package state

import (
	"berth/model"
)

// Entrance is a way into an instance.
type Entrance string

// The ways into an instance. The action of the audit record is "enter_" and the entrance.
const (
	EnterByExec     Entrance = "exec" // also berth shell and berth ssh
	EnterByTerminal Entrance = "terminal"
	EnterByPort     Entrance = "port"
	EnterByWebApp   Entrance = "web_app" // a web page that the instance serves, such as Jupyter
	EnterToList     Entrance = "list_files"
	EnterToRead     Entrance = "read_files"
	EnterToWrite    Entrance = "write_files"
	EnterForLogs    Entrance = "logs"
	EnterForTokens  Entrance = "tokens" // the secrets with which a client logs in to a program of the instance
)

// EnterInstance writes the audit record and the event for a caller who enters the instance or volume of another user.
// The server has checked the permission, and lets the caller in after the command.
type EnterInstance struct {
	ID       string   `cbor:"1,keyasint"` // of an instance or a volume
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

// EnteredObject returns the object under which the audit log records an access. For a volume, that is its instance if
// both have the same owner. For a task of an array, it is the array. The id is empty for an unknown object.
func (v View) EnteredObject(objectID string) (id string, o model.Ownership) {
	if volume := v.Volume(objectID); volume != nil {
		id, o, objectID = volume.ID, volume.Ownership(), volume.Instance
	}
	if inst := InstanceOrTask(v, objectID); inst != nil && (id == "" || inst.Owner == o.Owner) {
		inst = JobOf(v, inst)
		return inst.ID, inst.Ownership()
	}
	return id, o
}
