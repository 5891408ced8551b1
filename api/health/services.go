package health

import (
	"berth/api"
	"berth/internal/message"
	"berth/model"
)

// checkServices names each visible service that refuses requests.
func (f *findings) checkServices(v *api.View) {
	for w := range v.VisibleWorkspaces() {
		for inst := range v.Services(w.ID) {
			outage := v.ServiceOutage(inst, v.Now())
			if outage == nil {
				continue
			}

			name := model.OwnedRef(inst.Owner, inst.Name)
			text := outage.Text.Prefix("service %s is ", name)
			if !w.IsDefault {
				text = outage.Text.Prefix("service %s in workspace %s is ", name, w.Slug).
					Map(func(part string) string { return message.InWorkspace(part, w.Slug) })
			}

			about := model.StatusWarning{
				Severity: model.SeverityWarning,
				Code:     "service_down",
				Reason:   string(outage.Reason),
				Kind:     "service",
				ID:       inst.ID,
				Name:     name,
				More:     text.Command,
			}
			f.add(about, text)
		}
	}
}
