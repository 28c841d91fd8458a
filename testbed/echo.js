// Answers each request with what it saw of it, and sends short WebSocket messages back. See echo.py.
const { createHash } = require("crypto");
const { SERVICE: service, TASK: task, NODE: node, VERSION: version = "1" } = process.env;

const server = require("http").createServer((request, response) => {
  const { method, url: path, headers } = request;
  const query = new URLSearchParams(path.split("?")[1]);
  let bytes = 0;
  const answer = () => {
    response.writeHead(Number(query.get("status") ?? 200), { "Content-Type": "application/json", "X-Version": version });
    response.end(JSON.stringify({ service, task, node, version, method, path, headers, bytes }));
  };
  request.on("data", (chunk) => (bytes += chunk.length));
  request.on("end", () => setTimeout(answer, Number(query.get("ms"))));
});

server.on("upgrade", (request, socket) => {
  const key = request.headers["sec-websocket-key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  const accept = "Sec-WebSocket-Accept: " + createHash("sha1").update(key).digest("base64");
  socket.write("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" + accept + "\r\n\r\n");
  socket.on("error", () => socket.destroy());
  socket.on("end", () => socket.end());
  socket.on("data", (frame) => {
    const payload = frame.subarray(6).map((byte, index) => byte ^ frame[2 + (index % 4)]);
    socket.write(Buffer.concat([Buffer.from([frame[0], payload.length]), payload]));
  });
});

// It finishes no request, so that a signal that comes too early shows as a failure.
process.on("SIGTERM", () => process.exit());
server.listen(3000);
