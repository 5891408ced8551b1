// Package grafana checks the dashboard against Grafana's schemas. It's a separate package because Grafana's SDK is slow
// to compile.
package grafana

import (
	_ "embed"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"

	"berth/test/support/tier"
)

//go:embed berth.json
var dashboardJSON string

// The types of Grafana's SDK are generated from Grafana's schemas. Their strict decoder refuses unknown fields, wrong
// types and missing required fields, also in the options of panels and in queries.
func TestDashboardFitsGrafanasSchema(t *testing.T) {
	tier.Gate(t)
	plugins := cog.NewRuntime()
	plugins.RegisterDataqueryVariant(prometheus.VariantConfig())
	plugins.RegisterPanelcfgVariant(stat.VariantConfig())
	plugins.RegisterPanelcfgVariant(table.VariantConfig())
	plugins.RegisterPanelcfgVariant(timeseries.VariantConfig())
	check := func(text string) error {
		// Without a finding, the decoder returns an empty list of errors, which isn't nil.
		if err := new(dashboard.Dashboard).UnmarshalJSONStrict([]byte(text)); err != nil && err.Error() != "" { //nolint:staticcheck // the file has the first version of the schema, which all versions of Grafana read
			return err
		}
		return nil
	}
	if err := check(dashboardJSON); err != nil {
		t.Error(err)
	}
	for _, field := range []string{"gridPos", "lineWidth", "reduceOptions", "showHeader", "legendFormat"} {
		if check(strings.Replace(dashboardJSON, `"`+field+`"`, `"misspelt"`, 1)) == nil {
			t.Errorf("the check accepts a misspelt %s", field)
		}
	}
}
