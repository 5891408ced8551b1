package api

import (
	"time"

	"berth/model"
	"berth/state"
)

// maxForecastAge is the time for which a forecast of the queue is reused, if the state doesn't change.
const maxForecastAge = 5 * time.Second

// forecastInput is the state and the time from which a forecast of the queue begins.
type forecastInput struct {
	view state.View
	at   time.Time
}

// ForecastQueue returns the result of Forecaster.Queue, and may move the view to a later state. A forecast takes long, and
// all open web pages ask after the same event. So a new forecast begins from the latest state, and then also answers
// the requests that have waited meanwhile.
func (v *View) ForecastQueue(nameOf func(*model.Run) (name, owner string)) []*model.QueueEntry {
	if v.Forecaster == nil {
		return nil
	}
	in := v.latestForecast.Load()
	if in == nil || in.view.Epoch().Less(v.Epoch()) || v.Now().Sub(in.at).Abs() > maxForecastAge {
		in = &forecastInput{v.Service.Cluster.View(), v.Now()}
		v.latestForecast.Store(in)
	}
	v.View = in.view
	return v.Forecaster.Queue(in.view, in.at, nameOf)
}
