package model

import (
	"encoding/json"
	"time"
)

// ProjectActive is the status of a new project. Workspaces may define other statuses.
const ProjectActive = "active"

// Project groups related instances within a workspace.
type Project struct {
	ID          string          `json:"id" cbor:"1,keyasint"`
	Workspace   string          `json:"workspace" cbor:"2,keyasint"`
	Title       string          `json:"title" cbor:"3,keyasint"`
	Description *string         `json:"description" cbor:"4,keyasint"`
	Icon        *string         `json:"icon" cbor:"5,keyasint"`
	Status      string          `json:"status" cbor:"6,keyasint"`
	Settings    json.RawMessage `json:"settings,omitempty" cbor:"7,keyasint,omitempty"` // a JSON object, at most 64 KiB
	CreatedAt   time.Time       `json:"created_at" cbor:"8,keyasint"`
	UpdatedAt   time.Time       `json:"updated_at" cbor:"9,keyasint"`
	ModifyIndex uint64          `json:"modify_index" cbor:"10,keyasint"`
	// The lead is responsible for the project, but gets no additional permissions.
	LeadType *string `json:"lead_type,omitempty" cbor:"11,keyasint,omitempty" doc:"type of project lead; free-form, e.g. member or agent"`
	LeadID   *string `json:"lead_id,omitempty" cbor:"12,keyasint,omitempty" doc:"project lead; free-form, e.g. a username"`
}

// Validate checks the fields that a user can set.
func (p *Project) Validate() error {
	if p.Status == "" {
		return InvalidField("status", "can't be empty (new projects start as %s)", ProjectActive)
	}
	if err := validateRequiredName("title", p.Title); err != nil {
		return err
	}
	if err := validateNotID("title", p.Title); err != nil {
		return err
	}
	if err := validateText("description", TextOf(p.Description), MaxText); err != nil {
		return err
	}
	if err := validateName("icon", TextOf(p.Icon), MaxName); err != nil {
		return err
	}
	if err := validateName("lead_type", TextOf(p.LeadType), MaxName); err != nil {
		return err
	}
	if err := validateName("lead_id", TextOf(p.LeadID), MaxName); err != nil {
		return err
	}
	if err := validateName("status", p.Status, MaxName); err != nil {
		return err
	}
	return validateSettings(p.Settings)
}

// CreateProjectRequest creates a project.
type CreateProjectRequest struct {
	Title       string          `json:"title" required:"true"`
	Description *string         `json:"description,omitempty"`
	Icon        *string         `json:"icon,omitempty"`
	Status      string          `json:"status,omitempty" doc:"project status (default: active)"`
	Settings    json.RawMessage `json:"settings,omitempty" doc:"JSON object (max 64 KiB)"`
	LeadType    *string         `json:"lead_type,omitempty"`
	LeadID      *string         `json:"lead_id,omitempty"`
}

// UpdateProjectRequest changes a project. Omitted fields are left unchanged.
type UpdateProjectRequest struct {
	Title       *string         `json:"title,omitempty"`
	Description *string         `json:"description,omitempty" nullable:"true" doc:"new description; null keeps it and an empty string clears it"`
	Icon        *string         `json:"icon,omitempty" nullable:"true" doc:"new icon; null keeps it and an empty string clears it"`
	Status      *string         `json:"status,omitempty"`
	Settings    json.RawMessage `json:"settings,omitempty" doc:"replaces all settings"`
	LeadType    *string         `json:"lead_type,omitempty"`
	LeadID      *string         `json:"lead_id,omitempty"`
}

// ProjectStats counts a project's runs, excluding those that have been removed from the history.
type ProjectStats struct {
	Total    int            `json:"total"`
	ByStatus map[string]int `json:"by_status" doc:"number of runs by phase"`
}
