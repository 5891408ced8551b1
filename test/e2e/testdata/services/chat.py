"""Usage: chat.py MODEL PROMPT_BYTES. Prints each streamed piece of the reply, or the error, then the number of retries."""

import sys

from openai import APIStatusError, OpenAI

messages = [{"role": "user", "content": "x" * int(sys.argv[2])}]
try:
    stream = OpenAI().chat.completions.create(model=sys.argv[1], messages=messages, max_tokens=8, stream=True)
    for chunk in stream:
        if text := chunk.choices[0].delta.content:
            print(text.strip())
    request = stream.response.request
except APIStatusError as error:
    print(error)
    request = error.request
print("retries:", request.headers["X-Stainless-Retry-Count"])
