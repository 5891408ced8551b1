"""A Gradio app whose reply includes an image, which the page loads from an absolute URL that Gradio builds."""

import gradio as gr
import numpy as np


def shout(text):
    return text.upper(), np.zeros((17, 17, 3), np.uint8)


inputs = gr.Textbox(elem_id="question")
outputs = [gr.Markdown(), gr.Image(elem_id="picture")]
gr.Interface(shout, inputs, outputs, analytics_enabled=False).launch(server_port=7860)
