// Package grafana reads berth's dashboard, and works out what Grafana would query and display.
package grafana

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// FirstScreenHeight is the number of grid rows that fit in a window that's 900 pixels high.
const FirstScreenHeight = 20

// Panel holds the settings that determine what a dashboard panel shows.
type Panel struct {
	Title, Type string
	GridPos     struct{ Y int }
	Targets     []Target
	FieldConfig struct {
		Defaults struct {
			Unit, NoValue string
			Thresholds    struct{ Steps []threshold }
			Mappings      []struct {
				Options map[string]struct{ Text, Color string }
			}
		}
		Overrides []struct {
			Matcher    struct{ Options string }
			Properties []struct {
				ID    string
				Value any
			}
		}
	}
}

// threshold gives a color to values from Value upward. A panel lists its thresholds in ascending order.
type threshold struct {
	Color string
	Value *float64 // Value is nil for the base color, which also applies if there's no data.
}

// Target is one of a panel's queries.
type Target struct {
	Expr, LegendFormat string
	Instant            bool
}

// Panels returns the panels of the dashboard at path, except for row headers.
func Panels(t testing.TB, path string) []Panel {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	var dashboard struct{ Panels []Panel }
	if err := json.Unmarshal(raw, &dashboard); err != nil {
		t.Fatalf("%s: %v", path, err)
	}

	var panels []Panel
	for _, panel := range dashboard.Panels {
		if panel.Type != "row" {
			panels = append(panels, panel)
		}
	}
	return panels
}

// Query returns the PromQL query that Grafana would send for the Prometheus job "berth". step is the time between the
// chart's points.
func (t Target) Query(step time.Duration) string {
	interval := fmt.Sprintf("%.0fs", step.Seconds())
	return strings.NewReplacer("$job", "berth", "$__interval", interval).Replace(t.Expr)
}

// Legend returns the name that Grafana gives to a series.
func (t Target) Legend(labels map[string]string) string {
	legend := t.LegendFormat
	for name, value := range labels {
		legend = strings.ReplaceAll(legend, "{{"+name+"}}", value)
	}
	return legend
}

// Display returns the text and color that a stat panel shows for a value, such as "2 (red)". Durations are in Go's
// format.
func (p *Panel) Display(value float64) string {
	defaults := &p.FieldConfig.Defaults
	text := strconv.FormatFloat(value, 'f', -1, 64)
	for _, mapping := range defaults.Mappings {
		if mapped, ok := mapping.Options[text]; ok {
			return fmt.Sprintf("%s (%s)", mapped.Text, mapped.Color)
		}
	}

	if defaults.Unit == "s" {
		text = (time.Duration(value) * time.Second).Round(time.Minute).String()
	}

	var color string
	for _, step := range defaults.Thresholds.Steps {
		if step.Value == nil || value >= *step.Value {
			color = step.Color
		}
	}
	return fmt.Sprintf("%s (%s)", text, color)
}

// Unknown is what a stat panel should display if its query has no result. The color is gray.
const Unknown = "Unknown (#8e8e9a)"

// DisplayNoData is like Display, for a query without a result.
func (p *Panel) DisplayNoData() string {
	defaults := &p.FieldConfig.Defaults
	return fmt.Sprintf("%s (%s)", defaults.NoValue, defaults.Thresholds.Steps[0].Color)
}

// SeriesColor returns the color that a chart sets for the named series, or "" if Grafana picks one.
func (p *Panel) SeriesColor(name string) string {
	for _, override := range p.FieldConfig.Overrides {
		if override.Matcher.Options != name {
			continue
		}
		for _, property := range override.Properties {
			if color, ok := property.Value.(map[string]any); ok && property.ID == "color" {
				return fmt.Sprint(color["fixedColor"])
			}
		}
	}
	return ""
}
