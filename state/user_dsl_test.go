package state

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"berth/model"
)

// buildTeam returns a command about members, projects, secrets or SSH keys; nil for other verbs.
func (l *line) buildTeam() Command {
	id := l.word(0)
	text := func(key string) *string {
		if v := l.all(key); v != nil {
			return &v[0]
		}
		return nil
	}
	settings := []byte(strings.ReplaceAll(l.get("settings", ""), "'", `"`))
	if len(settings) == 0 {
		settings = nil
	}
	switch l.words[0] {
	case "member": // adds a member
		return &SetMember{Workspace: id, User: l.word(1), Role: model.Role(l.get("role", "member")), New: true}
	case "role": // changes a member's role
		return &SetMember{Workspace: id, User: l.word(1), Role: model.Role(l.word(2))}
	case "remove-member":
		return &RemoveMember{Workspace: id, User: l.word(1)}
	case "project":
		return &CreateProject{ID: id, Workspace: l.get("in", "w0"), Title: l.get("title", "Project "+id), Description: text("description"),
			Icon: text("icon"), LeadType: text("lead-type"), LeadID: text("lead"), Status: l.get("status", ""), Settings: settings}
	case "update-project":
		return &UpdateProject{ID: id, Title: text("title"), Description: text("description"),
			Icon: text("icon"), LeadType: text("lead-type"), LeadID: text("lead"), Status: text("status"),
			Settings: settings}
	case "delete-project":
		return &DeleteProject{ID: id}
	case "secret":
		return &SetSecret{Name: id, Workspace: l.get("in", "w0"), Value: model.SealedSecret{Ciphertext: []byte(l.get("value", "sealed"))}, Shared: l.has("shared")}
	case "ssh-key":
		return &AddAuthorizedKey{ID: id, Workspace: l.get("in", "w0"), Name: l.get("name", id), PublicKey: l.get("key", "ssh-ed25519 "+id)}
	case "remove-ssh-key":
		return &RemoveAuthorizedKey{ID: id, Workspace: l.get("in", "w0")}
	case "remove-secret":
		return &RemoveSecret{Name: id, Workspace: l.get("in", "w0"), Shared: l.has("shared")}
	}
	return nil
}

func showMember(m *model.Member) string {
	out := fmt.Sprintf("%s %s", m.User, cmp.Or(string(m.Role), "no member"))
	if m.Blocked {
		out += ", blocked"
	}
	return out + "\n"
}

func showProject(v View, p *model.Project) string {
	stats := v.ProjectStats(p)
	out := fmt.Sprintf("%s %q %s, %s, icon %s, ", p.ID, p.Title, p.Status, showText(p.Description), showText(p.Icon))
	if p.LeadID != nil {
		out += fmt.Sprintf("lead %s %s, ", showText(p.LeadType), showText(p.LeadID))
	}
	return out + fmt.Sprintf("settings %s, changed at %d, runs %d %v\n",
		cmp.Or(string(p.Settings), "none"), p.ModifyIndex, stats.Total, stats.ByStatus)
}

func showText(text *string) string {
	if text == nil {
		return "none"
	}
	return strconv.Quote(*text)
}
