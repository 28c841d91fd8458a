-- Each release runs this file in one transaction, and so does a rollback. The previous release serves meanwhile, so
-- add only statements that it can live with, and that can be repeated.
create table if not exists orders (id uuid primary key, item text not null);
alter table orders add column if not exists placed_at timestamptz not null default now();
