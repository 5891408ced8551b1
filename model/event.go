package model

import "time"

// Event records a change in the cluster. The state keeps the latest 10,000 events.
type Event struct {
	ID        string    `json:"id" cbor:"1,keyasint" doc:"event ID, in the form LOG_INDEX.NUMBER"`
	At        time.Time `json:"at" cbor:"2,keyasint"`
	Type      string    `json:"type" cbor:"3,keyasint" doc:"event type, e.g. run.running"`
	Object    string    `json:"object" cbor:"4,keyasint" doc:"ID of the object that changed"`
	Workspace string    `json:"workspace,omitempty" cbor:"5,keyasint,omitempty"`
	Instance  string    `json:"instance,omitempty" cbor:"6,keyasint,omitempty"`
	Run       string    `json:"run,omitempty" cbor:"7,keyasint,omitempty"`
	Node      string    `json:"node,omitempty" cbor:"8,keyasint,omitempty"`
	Principal string    `json:"principal,omitempty" cbor:"9,keyasint,omitempty" doc:"user or cluster component that caused the event"`
	Reason    string    `json:"reason,omitempty" cbor:"10,keyasint,omitempty"`
	Message   string    `json:"message" cbor:"11,keyasint" text:"prose"`
	Job       string    `json:"job,omitempty" cbor:"180,keyasint,omitempty" doc:"for a task or rank, the ID of its job"`

	InstanceName string `json:"instance_name,omitempty" cbor:"871,keyasint,omitempty" doc:"instance name at the time of the event"`
	Owner        string `json:"owner,omitempty" cbor:"872,keyasint,omitempty" doc:"owner of the instance or volume at the time of the event"`

	Serials []string `json:"serials,omitempty" cbor:"12,keyasint,omitempty" doc:"serial numbers of the GPUs that the event is about, if they have any"`

	Notification *Notification `json:"notification,omitempty" cbor:"220,keyasint,omitempty" doc:"notification sent for this event, if any"`
}
