package simrack

import (
	"encoding/json"
	"testing"
)

// The costs of a deleted workspace or project stay under its name, apart from those of a new one with the same name.
func TestUsageNamesWhatWasDeleted(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "price", "set", "gpu", "a100", centPerSecond)
		spend := func(project, seconds string) {
			root.Berth("-w", "vision", "project", "create", project)
			submit(root.User, "job", "-w", "vision", "--project", project, "--gpus", "1", "--", "sleep", seconds)
			root.Await(`Status: SUCCEEDED`, "-w", "vision", "get", "job")
			root.Berth("-w", "vision", "rm", "job", "--yes")
		}

		root.Berth("workspace", "create", "vision")
		spend("faces", "10")
		root.Berth("workspace", "rm", "vision", "--yes", "--lose-volumes")
		root.Berth("workspace", "create", "vision")
		spend("cars", "20")
		root.Berth("-w", "vision", "project", "rm", "cars")
		spend("cars", "30")

		const deleted = ` \(deleted 2000-01-01\)`
		root.Await(`vision`+deleted+` \$0\.10 .* vision \$0\.50`, "usage", "--by", "workspace")
		root.Await(`faces`+deleted+` \$0\.10 .* cars`+deleted+` \$0\.20 .* cars \$0\.30`, "usage", "--by", "project")
		root.Await(`,vision`+deleted+`,faces`+deleted+`,0\.`, "usage", "--by", "workspace,project", "-o", "csv")

		var report struct{ Items []map[string]any }
		r.Must(json.Unmarshal([]byte(root.Berth("usage", "--by", "workspace,project", "-o", "json")), &report))
		if row := report.Items[1]; row["workspace_name"] != "vision" || row["project_name"] != "cars (deleted 2000-01-01)" {
			t.Errorf("the API has the row %v", row)
		}
	})
}
