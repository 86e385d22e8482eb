"""WebSocket, HTTP and bulk bytes on TLS streams."""
