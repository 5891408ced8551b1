"""Logs a metric and an artifact to MLflow, then prints those of all runs."""

import mlflow

with mlflow.start_run():
    mlflow.log_metric("loss", 0.25)
    mlflow.log_text("some notes", "notes.txt")
for number, run in enumerate(mlflow.search_runs(output_format="list"), 1):
    notes = mlflow.artifacts.load_text(run.info.artifact_uri + "/notes.txt")
    print(f"run {number}: {run.data.metrics['loss']} {notes}")
