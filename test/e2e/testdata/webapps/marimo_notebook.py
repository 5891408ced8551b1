import marimo

app = marimo.App()


@app.cell
def _():
    print(f"the answer is {6 * 7}")
    return
