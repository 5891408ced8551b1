package access

import (
	"testing"

	"berth/model"
)

func TestModelIsOnlyLoadedWhileItsServiceRuns(t *testing.T) {
	details := []model.ModelDetails{{Model: "qwen", Fields: `{"status": {"value": "loaded"}, "max_model_len": 512}`}}
	for _, status := range []model.Status{model.StatusRunning, model.StatusPending} {
		service := &model.Instance{Status: status, ModelDetails: details}
		fields := listedModel{name: "qwen", service: service}.describe()

		_, hasStatus := fields["status"]
		if hasStatus != (status == model.StatusRunning) || fields["max_model_len"] == nil {
			t.Errorf("%s service: got %s", status, fields)
		}
	}
}
