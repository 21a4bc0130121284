<?php
// Boots the application for each request, as under PHP-FPM.

$app = require 'app.php';
$app['router']->dispatch(Illuminate\Http\Request::capture())->send();
