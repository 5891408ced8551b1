package model

import "time"

// Event records a change in the cluster. The state keeps the latest 10 000 events.
type Event struct {
	ID        string    `json:"id" cbor:"1,keyasint" doc:"LOG_INDEX.NUMBER"`
	At        time.Time `json:"at" cbor:"2,keyasint"`
	Type      string    `json:"type" cbor:"3,keyasint" doc:"such as run.running"`
	Object    string    `json:"object" cbor:"4,keyasint" doc:"id of the object that changed"`
	Workspace string    `json:"workspace,omitempty" cbor:"5,keyasint,omitempty"`
	Instance  string    `json:"instance,omitempty" cbor:"6,keyasint,omitempty"`
	Run       string    `json:"run,omitempty" cbor:"7,keyasint,omitempty"`
	Node      string    `json:"node,omitempty" cbor:"8,keyasint,omitempty"`
	Principal string    `json:"principal,omitempty" cbor:"9,keyasint,omitempty" doc:"user or part of the cluster that has caused the event"`
	Reason    string    `json:"reason,omitempty" cbor:"10,keyasint,omitempty"`
	Message   string    `json:"message" cbor:"11,keyasint"`
	Array     string    `json:"array,omitempty" cbor:"180,keyasint,omitempty" doc:"id of the array that the instance belongs to"`

	InstanceName string `json:"instance_name,omitempty" cbor:"871,keyasint,omitempty" doc:"name of the instance at the time of the event"`

	Notification *Notification `json:"notification,omitempty" cbor:"220,keyasint,omitempty" doc:"absent: nobody is notified of the event"`
}
