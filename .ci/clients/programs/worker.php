<?php
// Boots the application once and serves one request after another, as a worker of Octane does: worker.php PORT

$app = require 'app.php';
$listener = stream_socket_server("tcp://127.0.0.1:$argv[1]");
while ($connection = stream_socket_accept($listener, -1, $peer)) {
    if (stream_get_line($connection, 8192, "\r\n\r\n") !== false) {
        $request = Illuminate\Http\Request::create('/', server: ['REMOTE_ADDR' => strtok($peer, ':')]);
        fwrite($connection, (string) $app['router']->dispatch($request));
    }
    fclose($connection);
}
