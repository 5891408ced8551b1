"""A Streamlit app. Its page stays empty without a WebSocket, and an upload is a request with an XSRF token."""

import streamlit as st

if upload := st.file_uploader("File"):
    st.write("received " + upload.getvalue().decode().upper())
