<?php
// The part of a Laravel application that the middleware of docs/reference/frameworks.md needs, from Debian's packages.

require 'Illuminate/autoload.php';
require 'Limited.php';

$connections = [
    'stint' => [], // DOCUMENTED
];
$app = new Illuminate\Foundation\Application(__DIR__);
$app->instance('redis', new Illuminate\Redis\RedisManager($app, 'phpredis', $connections));
$app->instance('log', new Monolog\Logger('app', [new Monolog\Handler\ErrorLogHandler()]));
Illuminate\Support\Facades\Facade::setFacadeApplication($app);

// Laravel turns warnings into exceptions.
set_error_handler(fn ($level, $message) => error_reporting() & $level ? throw new ErrorException($message) : false, E_WARNING | E_NOTICE);

$app['router']->get('/', fn () => 'hello')->middleware(App\Http\Middleware\Limited::class);
return $app;
