-- Stands for a large dump: it takes longer than the health check's start period and retries together.
CREATE TABLE orders (id int PRIMARY KEY);
DELIMITER //
FOR number IN 1..55 DO
    INSERT INTO orders VALUES (number);
    DO SLEEP(1);
END FOR//
